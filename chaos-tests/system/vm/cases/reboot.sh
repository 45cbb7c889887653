# shellcheck shell=bash
# A shutdown ends tasks before Docker. Afterwards the agent has its id, and what was cut off has failed.
tidy='trap "echo >>/tmp/asked; exit 0" TERM; sleep 2004 & wait'
if ! [ -e agent-id ]; then
    start_docker
    systemctl --quiet enable docker
    get 5051/state | jq -r .id >agent-id
    regency run --detach --name tidy-plain -- sh -c "${tidy/tmp/job}" >/dev/null
    regency run --detach --name tidy-boxed --image busybox -- sh -c "$tidy" >/dev/null
    systemctl reboot
    sleep infinity
fi
equal "$(cat agent-id)" "$(get 5051/state | jq -r .id)"
for name in tidy-plain tidy-boxed; do
    eventually is $name 'TASK_FAILED REASON_EXECUTOR_TERMINATED'
done
test -e asked
equal 'agent tasks docker' "$(journalctl -b -1 -o cat _PID=1 | sed -nE 's/^Stopped (regency-)?(agent|tasks|docker)\.service.*/\2/p' | tail -n 3 | xargs)"
