# shellcheck shell=bash
# An agent without root limits tasks in a group that systemd delegates to it.
systemctl stop regency-agent
install -d -o regency /run/keys
install -m 0600 -o regency /etc/regency/agent.{key,pem} /run/keys
systemd-run --quiet --unit delegated -p Type=notify -p User=regency -p Delegate=yes -p StateDirectory=delegated \
    regency agent --master 10.0.0.1:5061 --ip 10.0.0.1 --port 5052 --work-dir /var/lib/delegated \
    --cgroups-hierarchy /sys/fs/cgroup/system.slice/delegated.service \
    --tls-ca /etc/regency/ca.pem --tls-cert /run/keys/agent.pem --tls-key /run/keys/agent.key
# shellcheck disable=SC2016 # for the task's shell
limit=$(regency run --user regency --mem 64 -- sh -c 'cat /sys/fs/cgroup$(cut -d: -f3 /proc/self/cgroup)/memory.max')
systemctl stop delegated
# Later cases expect no absent agent.
regency agents gone --yes "$(get 5050/slaves | jq -r '.slaves[] | select(.port == 5052) | .id')"
equal $((64 << 20)) "$limit"
