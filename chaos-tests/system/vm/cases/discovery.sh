# shellcheck shell=bash
# The unit of discovery, set up as the manual says, serves names through systemd-resolved, an upstream and a VIP.
# The socket of a stable port outlives a restart and a crash, but not a stop.
RESOLVED=/etc/systemd/resolved.conf.d/regency.conf

clean_up() {
    systemctl --quiet disable --now regency-discovery systemd-resolved
    rm -f $RESOLVED /etc/resolv.conf
    : >/etc/resolv.conf
    ip link delete lan
    nft delete table ip regency || true
    ip route flush 10.200.0.0/16
    for app in caller stock; do regency service remove --yes $app >/dev/null || true; done
}
trap clean_up EXIT

# systemd-resolved asks no server on a machine that has only loopback.
ip link add lan up type veth peer name switch
ip link set switch up
ip address add 192.0.2.1/24 dev lan
install -D -m 0644 /usr/share/doc/regency/examples/resolved.conf.example $RESOLVED
ln -sf /run/systemd/resolve/stub-resolv.conf /etc/resolv.conf
systemctl restart systemd-resolved

sed -i -e "/^REGENCY_DISCOVERY_MASTERS=/s/=.*/=$REGENCY_MASTERS/" \
    -e '/^REGENCY_DISCOVERY_FLAGS=/s|=.*|=--vip-range 10.200.0.0/16|' "$SETTINGS"
systemctl --quiet enable --now regency-discovery
curl -sS 127.0.0.1:8123/health >/dev/null
eventually curl -f 127.0.0.1:8123/health

cat >discovery.yaml <<'EOF'
id: stock
cmd: echo apples >index.html && exec busybox httpd -f -p $PORT0
portDefinitions: [{name: http, labels: {VIP_0: "/stock:80"}}]
---
id: caller
upstreams: {STOCK: "/stock:http"}
cmd: while sleep 1; do busybox wget -qO- http://$STOCK_HOST:$STOCK_PORT >>/tmp/responses; done
EOF
regency service apply --timeout 2m discovery.yaml >/dev/null

is_reachable() {
    rm -f /tmp/responses
    eventually grep -x apples /tmp/responses
    equal 10.0.0.1 "$(getent hosts stock.marathon.mesos | cut -d' ' -f1)"
    equal apples "$(curl -sS -m 30 stock.marathon.l4lb.thisdcos.directory)"
}
is_reachable

port=$(regency service endpoints stock --json | jq '.stable_ports[] | select(.vip | not) | .port')
inode() { ss -Hlte src "127.0.0.1:$port" 2>/dev/null | grep -o 'ino:[0-9]*'; }
before=$(inode)
systemctl restart regency-discovery
equal "$before" "$(inode)"
is_reachable

# This connection waits for the next process.
systemctl kill --signal KILL regency-discovery
equal apples "$(curl -sS -m 30 "127.0.0.1:$port")"
equal "1 $before" "$(systemctl show -P NRestarts regency-discovery) $(inode)"
is_reachable
eventually curl -f 127.0.0.1:8123/health
equal '' "$(curl -sS 127.0.0.1:8123/health | jq '.problems[]')"

systemctl stop regency-discovery
equal '' "$(inode)"
