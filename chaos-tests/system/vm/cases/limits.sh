# shellcheck shell=bash
# A task that takes too much memory dies as a whole and alone, and watching for that takes no inotify instance.
# It dies also under an agent that the kernel never kills.
echo -1000 >"/proc/$(systemctl show -P MainPID regency-agent)/oom_score_adj"
instances() { find /proc/[0-9]*/fd -lname anon_inode:inotify 2>/dev/null | wc -l || true; }
before=$(instances)
regency run --detach --name beside --instances 5 --cpus 0.1 --mem 64 -- sleep 2001 >/dev/null
equal "$before" "$(instances)"
equal "$((64 << 20)) 0" "$(cat "$(group_of 'sleep 2001')"/memory.{max,swap.max} | xargs)"

regency run --detach --name hog --mem 64 -- sh -c 'sleep 2002 & sleep 1; dd if=/dev/zero of=/dev/null bs=100M count=1; wait' >/dev/null
eventually is hog 'TASK_FAILED REASON_CONTAINER_LIMITATION_MEMORY'
equal '5 0' "$(pgrep -cfx 'sleep 2001') $(pgrep -cfx 'sleep 2002')"
