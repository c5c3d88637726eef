# These functions use the root's key, as the guide on issuers describes. TestOwnCA runs them under a wrong clock.

ROOT="--root org/root.pem --root-key org/offline/root.key"

renew_root_crl() {
	quorate authority root crl $ROOT org/offline/root.crl
	quorate authority root install org/offline/root.crl
}

# switch_issuer KEY FLAG... requests a certificate for an issuer's key, and makes that issuer the default.
switch_issuer() {
	quorate authority issuer request $CONFIG --key "$@" --out ca-2.csr
	quorate authority root sign $ROOT --http-url $HTTP --out ca-2.pem ca-2.csr
	quorate authority issuer add $CONFIG --key $1 --chain ca-2.pem $ADMIN --json >added.json
	within 20 quorate authority issuer default $(jq -r .id added.json)
}
replace_issuer() { switch_issuer org/state/ca-2.key --name "Issuing CA 2" "$@"; }
renew_issuer() { switch_issuer org/state/ca.key --chain org/state/chain.pem; }
retire_issuer() {
	quorate authority issuer retire --force --yes $(quorate authority issuer list | awk '$2 == "serving" { print $1 }')
}

replace_root() {
	quorate authority root rotate $ROOT --http-url $HTTP --name "Root CA 2" root-2
	quorate authority root install root-2.pem root-2-cross.pem root-2.crl
	ROOT="--root root-2.pem --root-key root-2.key" replace_issuer --root root-2.pem
}

no_warnings() { prints '"issuers":"ok".*"root_crl":"ok"' ready; }

# become_client gives this machine the context of the machine ca. It trusts a new root only if the log has asked for that.
become_client() {
	local root
	root=$(sed -nE 's/.*will need the new root ([^;]+);.*/\1/p' ../ca/daemon.log | tail -n 1)
	ln -s ../ca/config config
	mkdir -p org/state
	cp "${root:-../ca/org/root.pem}" org/root.pem
	curl -f -o org/state/chain.pem $HTTP/ca/chain.pem
}
