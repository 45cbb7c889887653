# shellcheck shell=bash
# A step runs once and first, and a sidecar has its own limit. Main task and sidecar outlive a restart of the agent,
# and a removal leaves no process or control group.
cat >members.yaml <<'EOF'
id: members
mem: 64
cmd: test -e $REGENCY_SHARED/prepared && exec sleep 2020
init: [{name: prepare, cmd: touch $REGENCY_SHARED/prepared && cut -d / -f 2- /proc/self/cgroup >>/tmp/step-groups}]
sidecars: [{name: beside, mem: 48, cmd: exec sleep 2021}]
EOF
trap 'regency service remove --yes members >/dev/null 2>&1 || true' EXIT
regency service apply --timeout 2m members.yaml >/dev/null
eventually pgrep -fx 'sleep 2020'
eventually pgrep -fx 'sleep 2021'
main=$(group_of 'sleep 2020') sidecar=$(group_of 'sleep 2021')
has_limits() { equal "$((64 << 20)) $((48 << 20))" "$(cat "$main/memory.max" "$sidecar/memory.max" | xargs)"; }
processes() { pgrep -fx 'sleep 202[01]'; }
has_limits

before=$(processes)
systemctl restart regency-agent
eventually is_attached
# Time for the agent to end what it has not taken over.
sleep 5
is members TASK_RUNNING
equal "$before" "$(processes)"
equal 1 "$(wc -l </tmp/step-groups)"
has_limits

regency service remove --yes members >/dev/null
eventually is members TASK_KILLED
for group in "$main" "$sidecar" "/sys/fs/cgroup/$(</tmp/step-groups)"; do eventually test ! -e "$group"; done
equal '' "$(processes)"
