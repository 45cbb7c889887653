# shellcheck shell=bash
# Under Docker's driver `systemd`, containers get no swap and share processors with other tasks by their cpus. A restart
# of the daemon fails the tasks that it stops.
start_docker
equal 'systemd 2' "$(docker info -f '{{.CgroupDriver}} {{.CgroupVersion}}')"
rm -f /tmp/busy
loop='trap "exit 0" TERM; while :; do [ -e /tmp/busy ] || sleep 1; done'
regency run --detach --name boxed --cpus 3 --mem 64 --image busybox --volume /tmp:/tmp -- sh -c "$loop" boxed >/dev/null
regency run --detach --name plain --cpus 1 -- sh -c "$loop" plain >/dev/null
boxed=$(group_of 'sh -c trap.* boxed') plain=$(group_of 'sh -c trap.* plain')
equal 0 "$(cat "$boxed/memory.swap.max")"

has_share() {
    local before after percent
    mapfile -t before < <(awk '/^usage_usec/ { print $2 }' "$boxed/cpu.stat" "$plain/cpu.stat")
    sleep 1
    mapfile -t after < <(awk '/^usage_usec/ { print $2 }' "$boxed/cpu.stat" "$plain/cpu.stat")
    percent=$((100 * (after[0] - before[0]) / (after[0] - before[0] + after[1] - before[1])))
    [ $percent -ge 70 ] && [ $percent -le 80 ]
}
touch /tmp/busy
eventually has_share
rm /tmp/busy

# Docker 20.10 often misses the kill here.
regency run --detach --name boxed-hog --mem 64 --image busybox -- \
    sh -c 'sleep 3; exec dd if=/dev/zero of=/dev/null bs=200M count=1' >/dev/null
eventually is boxed-hog 'TASK_FAILED REASON_CONTAINER_LIMITATION_MEMORY'

systemctl restart docker
eventually is boxed TASK_FAILED
is plain TASK_RUNNING
