id: shop/db
role: shop
cmd: |
  # The data outlives the instance.
  touch data/stock
  echo "<b>ready</b> after $((6 * 7)) ms"
  exec sleep 9000
cpus: 1
mem: 1024
container:
  type: MESOS
  volumes: [{ containerPath: data, mode: RW, persistent: { size: 200 } }]
portDefinitions: [{ name: pg }]
files:
  - { path: db.conf, text: "listen = ${HOST}\n\tnote = </textarea>\n" }
---
id: shop/web
role: shop
cmd: exec python3 -u -m http.server --bind $HOST $PORT
instances: 2
cpus: 0.5
mem: 256
portDefinitions: [{ name: http }]
healthChecks: [{ protocol: HTTP, path: /, intervalSeconds: 5 }]
shutdownDelaySeconds: 6
labels:
  traefik.http.routers.shop.rule: Host(`shop.example`)
---
id: thumbnails
cmd: while true; do seq 100000 > /dev/null; sleep 0.2; done
cpus: 0.01
mem: 64
autoscale: { min: 1, max: 2, cpuPercent: 10, warmUpSeconds: 0 }
---
id: shop.report
run: { cmd: "true", cpus: 0.1, mem: 64, pools: [shop] }
schedules: [{ id: nightly, cron: 0 3 * * * }]
---
id: shop.reindex
run: { cmd: exec sleep 9000, count: 2, cpus: 0.5, mem: 256, pools: [shop] }
