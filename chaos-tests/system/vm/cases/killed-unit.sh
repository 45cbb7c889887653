# shellcheck shell=bash
# After `systemctl kill` the agent starts again, and no task that was cut off counts as finished.
for signal in TERM KILL; do
    regency run --detach --name "tidy-$signal" -- sh -c 'trap "exit 0" TERM; sleep 2003 & wait' >/dev/null
    eventually pgrep -fx 'sleep 2003'
    systemctl kill --signal=$signal regency-agent
    eventually sh -c '! systemctl is-active regency-agent'
    systemctl start regency-agent
    eventually is "tidy-$signal" TASK_FAILED
    equal 0 "$(pgrep -cfx 'sleep 2003')"
done
