# A hook for "quorate slice sync". It gives each partner a listener of its own, at the socket nginx-PLMN.
set -eu
{
	echo "pid $PWD/nginx.pid; events {} http { access_log off;"
	for kind in client_body proxy fastcgi uwsgi scgi; do echo "${kind}_temp_path $PWD/nginx-temp;"; done
	for file in "$QUORATE_SLICE_OUT"/*.pem; do
		[ -e "$file" ] || continue
		echo "server { listen unix:$PWD/nginx-$(basename "$file" .pem) ssl http2; return 204;
			ssl_certificate $PWD/two.chain; ssl_certificate_key $PWD/two.key;
			ssl_client_certificate $PWD/$file; ssl_verify_client on; ssl_verify_depth 2; }"
	done
	echo "}"
} >nginx.conf
if [ -s nginx.pid ]; then kill -HUP "$(cat nginx.pid)"; else nginx -e "$PWD/nginx.log" -c "$PWD/nginx.conf"; fi
