# Probes the continuous backup.

command -v wget >/dev/null || exit 0
unset http_proxy
wget -q -O - "http://127.0.0.1$CONNECT_BACKUP_METRICS/healthz"
