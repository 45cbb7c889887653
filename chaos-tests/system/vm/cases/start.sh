# shellcheck shell=bash
# `systemctl start` returns when the port answers, fails when the start does, and the journal has the reason as an error.
equal cgroup2fs "$(stat -fc %T /sys/fs/cgroup)"
systemctl restart regency-master
get 5050/health
equal nobody "$(regency run --user nobody -- id -un)"

mv /etc/regency/master.key /root
equal failed "$(systemctl restart regency-master 2>/dev/null || echo failed)"
mv /root/master.key /etc/regency
eventually sh -c 'journalctl -u regency-master -p err | grep master.key'
eventually get 5050/health

messages() { journalctl -q -o cat _COMM=regency "$@"; }
equal "$(messages | grep -cE ' (WARN|ERROR) |^error: ')" "$(messages -p warning | wc -l)"
