# A hook for "quorate slice sync". It gives each partner a listener of its own, at the socket haproxy-PLMN.
set -eu
cat two.chain two.key >two.bundle
{
	printf 'global\n stats socket %s\ndefaults\n mode http\n timeout client 10s\n' "$PWD/haproxy-stats"
	for file in "$QUORATE_SLICE_OUT"/*.pem; do
		[ -e "$file" ] || continue
		plmn=$(basename "$file" .pem)
		printf 'frontend %s\n bind %s ssl crt two.bundle alpn h2 verify required ca-file %s\n http-request return status 204\n' \
			"$plmn" "$PWD/haproxy-$plmn" "$file"
	done
} >haproxy.cfg
# -st ends the old process at once. With -sf it would keep serving a former partner's open connections.
haproxy -D -f haproxy.cfg -p haproxy.pid -st $(cat haproxy.pid 2>/dev/null) >>haproxy.log 2>&1
