# shellcheck shell=bash
# What the cases share. A command that fails ends its case.

export REGENCY_TLS_CA=/root/tls/ca.pem REGENCY_TLS_CERT=/root/tls/client-admin.pem REGENCY_TLS_KEY=/root/tls/client-admin.key
export REGENCY_MASTERS=10.0.0.1:5050 SYSTEMD_PAGER=''
SETTINGS=/etc/regency/regency.env

# equal EXPECTED FOUND
equal() { [ "$1" = "$2" ] || { echo "expected '$1', found '$2'" && false; }; }

eventually() {
    local deadline=$((SECONDS + 120))
    until "$@" >/dev/null 2>&1; do
        [ $SECONDS -lt $deadline ] || { echo "waited in vain for: $*" && return 1; }
        sleep 0.5
    done
}

get() { curl -sS --cacert "$REGENCY_TLS_CA" --cert "$REGENCY_TLS_CERT" --key "$REGENCY_TLS_KEY" "https://10.0.0.1:$1" "${@:2}"; }
is_attached() { get 5051/metrics | grep -x 'regency_agent_attached 1'; }

# State and reason of the task with this name.
verdict() {
    get 5050/api/v1 -H 'Content-Type: application/json' -H 'Accept: application/json' -d '{"type": "GET_TASKS"}' |
        jq -r --arg name "$1" '.get_tasks | (.tasks, .completed_tasks)[]? | select(.name == $name) | "\(.state) \(.statuses[-1].reason)"'
}
is() { [[ $(verdict "$1") == "$2"* ]]; }

# The control group of the newest process with this command line.
group_of() { echo "/sys/fs/cgroup$(cut -d: -f3 "/proc/$(pgrep -nfx "$1")/cgroup")"; }

start_agent() {
    sed -i "s|^REGENCY_AGENT_FLAGS=.*|REGENCY_AGENT_FLAGS=--resources cpus:8;mem:8192 $*|" $SETTINGS
    systemctl restart regency-agent
    eventually is_attached
}

# Starts Docker, with the image `busybox`, and the agent with it.
start_docker() {
    systemctl start docker
    if [ -z "$(docker images -q busybox)" ]; then
        mkdir -p image/bin
        cp /bin/busybox image/bin
        for name in sh sleep dd; do ln -sf busybox image/bin/$name; done
        tar -C image -c . | docker import - busybox >/dev/null
    fi
    start_agent --containerizers=docker,mesos --allowed-host-paths=/tmp
}

# As deploy/README.md says, with the address of its example.
set_up() {
    ip address replace 10.0.0.1/32 dev lo
    if ! [ -e $SETTINGS ]; then
        dpkg -i regency.deb >/dev/null
        {
            regency tls ca --cluster test --dir /root/tls
            regency tls cert --dir /root/tls --master 1 --host 10.0.0.1 --host m1.example
            regency tls cert --dir /root/tls --agent a1 --host 10.0.0.1
            regency tls cert --dir /root/tls --client admin
        } >/dev/null
        cp /root/tls/ca.pem /etc/regency
        for kind in pem key; do
            install -m 0600 -o regency /root/tls/master-1.$kind /etc/regency/master.$kind
            install -m 0600 /root/tls/agent-a1.$kind /etc/regency/agent.$kind
        done
        sed -i -e '/^REGENCY_PEERS=/s/=.*/=1=10.0.0.1:5060:5050:5061/' -e '/^REGENCY_AGENT_MASTERS=/s/=.*/=10.0.0.1:5061/' \
            -e 's/--allowed-host-paths= //' $SETTINGS
        systemctl --quiet enable --now regency-master
        systemctl --quiet enable regency-agent
        start_agent
    fi
    eventually is_attached
}

# Ends all tasks, and starts the agent as at first.
reset() {
    systemctl stop regency-agent
    regency stop-tasks --work-dir /var/lib/regency/agent --grace 1s >/dev/null
    systemctl start regency-master
    start_agent
}
