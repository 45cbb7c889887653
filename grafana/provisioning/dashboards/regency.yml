# Copy to /etc/grafana/provisioning/dashboards.
apiVersion: 1
providers:
  - name: regency
    folder: Regency
    type: file
    # Lets people save other values of the variables. Files that change replace what was saved.
    allowUiUpdates: true
    options:
      # Where regency*.json lie.
      path: /var/lib/grafana/dashboards/regency
