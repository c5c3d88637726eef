#!/bin/sh
# connect.sh HOST:PORT fetches a page from another device, with mutual TLS and without a CA.
#
# It asks the local quorate gateway about the peer's certificate, and then connects only to that certificate's key.
set -eu
identity="--cert /etc/quorate/tls/own.crt --key /etc/quorate/tls/own.key"

peer=$(openssl s_client -connect "$1" </dev/null 2>/dev/null | openssl x509)
escaped=$(echo "$peer" | tr -d '\n' | sed 's/ /%20/g')
curl -fsS --unix-socket /run/quorate-gateway/auth.sock -H "X-Client-Certificate: $escaped" http://gateway/ ||
	{ echo "the peer is refused; the log of quorate gateway has the reason" >&2; exit 1; }

pin=$(echo "$peer" | openssl x509 -noout -pubkey | openssl pkey -pubin -outform DER | openssl sha256 -binary | openssl base64)
curl -fsS --insecure --pinnedpubkey "sha256//$pin" $identity "https://$1/"
