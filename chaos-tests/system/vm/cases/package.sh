# shellcheck shell=bash
# An upgrade restarts the master and then the agent, and tasks go on. A removal names what still runs.
regency run --detach --name lasting -- sleep 2005 >/dev/null
started() { systemctl show -P "$2" "regency-$1"; }
before=$(started master ActiveEnterTimestampMonotonic)
dpkg -i regency.deb >/dev/null
[ "$before" -lt "$(started master ActiveEnterTimestampMonotonic)" ]
[ "$(started master ActiveEnterTimestampMonotonic)" -lt "$(started agent ExecMainStartTimestampMonotonic)" ]

dpkg -r regency >removal 2>&1
grep -q lasting removal
equal 1 "$(pgrep -cfx 'sleep 2005')"
dpkg -i regency.deb >/dev/null
systemctl --quiet enable --now regency-master regency-agent
eventually is_attached
is lasting TASK_RUNNING
