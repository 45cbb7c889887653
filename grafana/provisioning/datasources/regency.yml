# Copy to /etc/grafana/provisioning/datasources.
apiVersion: 1
datasources:
  # The dashboards choose the source with this name.
  - name: Regency
    type: prometheus
    access: proxy
    url: http://localhost:9090
    jsonData:
      # As in prometheus.yml.example: rates are taken over four of them.
      timeInterval: 5s
