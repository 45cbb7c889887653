# shellcheck shell=bash
# The timer keeps the newest backups. Three masters lose their data, and the installed runbook brings them back from an
# outdated backup: no PostgreSQL restarts, and each has every row.
export REGENCY_MASTERS=m1.example:5050,m2.example:5050,m3.example:5050
PEERS=1=m1.example:5060:5050:5061,2=m2.example:5060:5050:5061,3=m3.example:5060:5050:5061
BACKUPS=/var/lib/regency/backups
RUNBOOK=/usr/share/doc/regency/deploy/runbooks/restore-a-backup.md
POSTGRES=$(echo /usr/lib/postgresql/*/bin)
declare -A committed

# NAME VALUE [FILE]
configure() { sed -i "s|^$1=.*|$1=$2|" "${3:-$SETTINGS}"; }

# Runs the runbook's block of commands that contains this text.
runbook() {
    local block
    block=$(awk -v RS='```' -v text="$1" 'sub(/^sh\n/, "") && index($0, text)' $RUNBOOK)
    [ -n "$block" ]
    # That command fails while it lists problems.
    eval "${block/regency status/regency status || true}"
}

# A copy of the unit and of /etc/regency stands for the machine of the master with this id.
install_master() {
    local etc=/etc/regency-$1
    ip address replace "10.0.0.$1/32" dev lo
    cp -a /etc/regency "$etc"
    regency tls cert --dir /root/tls --master "$1" --host "m$1.example" >/dev/null
    for kind in pem key; do install -m 0600 -o regency "/root/tls/master-$1.$kind" "$etc/master.$kind"; done
    sed -i "s|/etc/regency|$etc|g" "$etc/regency.env"
    configure REGENCY_MASTER_ID "$1" "$etc/regency.env"
    configure REGENCY_IP "10.0.0.$1" "$etc/regency.env"
    sed -e "s|/etc/regency|$etc|" -e "s|regency/master|&-$1|" /usr/lib/systemd/system/regency-master.service \
        >"/run/systemd/system/regency-master-$1.service"
}

# DATABASE VERSION. It creates a database if it finds none, as the usual images do.
deploy() {
    cat >"$1.yaml" <<EOF
id: $1
role: db
user: postgres
cpus: 0.5
mem: 256
portDefinitions: []
env: {VERSION: "$2", PGDATA: data/pg, PGHOST: /run/$1, PASSWORD: {secret: $1}}
cmd: >-
  { [ -e \$PGDATA/PG_VERSION ] || $POSTGRES/initdb; } && exec $POSTGRES/postgres -c listen_addresses= -k \$PGHOST
taskKillGracePeriodSeconds: 30
healthChecks: [{protocol: COMMAND, command: {value: $POSTGRES/pg_isready}, delaySeconds: 0, intervalSeconds: 5, timeoutSeconds: 4}]
container:
  type: MESOS
  volumes: [{containerPath: data, mode: RW, persistent: {size: 200}}]
EOF
    regency service apply --timeout 3m "$1.yaml" >/dev/null
}

sql() { "$POSTGRES/psql" -XqAt -h "/run/$1" -U postgres -c "$2"; }
start_times() { for database in "${!committed[@]}"; do sql "$database" 'select pg_postmaster_start_time()'; done; }

create() {
    install -d -o postgres "/run/$1"
    regency secret set "$1" <<<password
    deploy "$1" 1
    sql "$1" 'create table rows (n int primary key)'
    committed[$1]=0
}

# Each database has all its committed rows, and takes a hundred more.
check_and_write() {
    for database in "${!committed[@]}"; do
        local count=${committed[$database]}
        equal "$count" "$(sql "$database" 'select count(*) from rows')"
        sql "$database" "insert into rows select generate_series($count + 1, $count + 100)"
        committed[$database]=$((count + 100))
    done
}

backups() { compgen -G "$BACKUPS/*.snapshot" | sort; }
has_problem() { grep "$1" <<<"$(regency status)"; }

grep -oP '\]\(\K[^)#]+' $RUNBOOK | while read -r link; do ls "${RUNBOOK%/*}/$link" >/dev/null; done

# Three masters with a key for secrets, and the principal that saves backups.
for id in 1 2 3; do echo "10.0.0.$id m$id.example"; done >>/etc/hosts
regency tls cert --dir /root/tls --client backup >/dev/null
for kind in pem key; do install -m 0600 -o regency /root/tls/client-backup.$kind /etc/regency/backup.$kind; done
regency secret keygen | install -m 0600 -o regency /dev/stdin /etc/regency/secrets.key
configure REGENCY_MASTER_FLAGS '--secrets-key-file /etc/regency/secrets.key'
systemctl restart regency-master
configure REGENCY_PEERS $PEERS
configure REGENCY_AGENT_MASTERS "${REGENCY_MASTERS//5050/5061}"
configure REGENCY_BACKUP_KEEP 2
for id in 2 3; do install_master $id; done
mkdir /run/systemd/system/regency-backup.timer.d
printf '%s\n' '[Timer]' 'OnCalendar=*:*:0/5' RandomizedDelaySec=0 AccuracySec=1 >/run/systemd/system/regency-backup.timer.d/often.conf
systemctl daemon-reload
systemctl start regency-master-{2,3}
runbook 'members add'
start_agent
create pg-upgraded
check_and_write
(umask 077 && regency token create admin >revoked.token)
token=$(regency token list | awk '/admin/ { print $1 }')

equal enabled "$(systemctl is-enabled regency-backup.timer)"
systemctl start regency-backup.timer
eventually backups
eventually test ! -e "$(backups | sed -n 1p)"
systemctl stop regency-backup.timer
eventually sh -c 'systemctl is-active regency-backup | grep -x inactive'
equal 2 "$(backups | wc -l)"

# What the backup lacks.
regency token revoke "$token"
deploy pg-upgraded 2
create pg-newer
check_and_write
started=$(start_times)

# systemd starts the masters again, with empty directories.
systemctl kill --signal=STOP regency-master{,-2,-3}
rm -r /var/lib/regency/master{,-2,-3}
systemctl kill --signal=KILL regency-master{,-2,-3}
eventually get 5050/health
check_and_write

# Steps 1 to 5.
systemctl stop regency-master{,-2,-3}
for dir in /var/lib/regency/master*; do mv "$dir" /root; done
cp "$(backups | tail -n 1)" backup.snapshot
runbook 'snapshot verify'
runbook 'snapshot restore'
configure REGENCY_PEERS "${PEERS%%,*}"
systemctl start regency-master
systemctl start regency-master-{2,3}
runbook 'members add'
check_and_write

# Steps 6 to 12.
eventually has_problem service-held
eventually has_problem service-orphans
eventually sh -c '! regency status | grep restore-waits'
runbook 'agents list'
regency token self --token-file revoked.token
regency token revoke "$token"
equal refused "$(regency token self --token-file revoked.token 2>/dev/null || echo refused)"
regency secret set pg-newer <<<password
for database in "${!committed[@]}"; do regency service apply --timeout 3m "$database.yaml"; done
regency snapshot release --dry-run
regency snapshot release --discard-drains
systemctl start regency-backup
equal 3 "$(backups | wc -l)"

eventually regency status
regency status
equal 3 "$(regency members list | grep -cE 'voter|leader|follower')"
equal 2 "$(regency volume list | grep -c 'in use')"
check_and_write
equal "$started" "$(start_times)"

# A server that runs may answer from deleted files; only a new one shows what is on the volume.
for database in "${!committed[@]}"; do deploy "$database" 3; done
equal 0 "$(start_times | grep -cFx "$started" || true)"
check_and_write
echo "rows: ${committed[*]}"

# The other cases expect one master.
for database in "${!committed[@]}"; do regency service remove --yes "$database"; done
regency members remove 2 3
systemctl stop regency-master-{2,3}
configure REGENCY_AGENT_MASTERS 10.0.0.1:5061
