# Functions for the scripts of the tests. An operator is one, two or three, with the PLMNs 001-01, 001-02 and 001-03.
. q/env
IFS=, read -ra NODES <<<"$QUORATE_NODE"
declare -A NUMBER=([one]=1 [two]=2 [three]=3)
HOME_SEPP=sepp.5gc.mnc002.mcc001.3gppnetwork.org

# as OPERATOR makes the following commands use that operator's keys, directory and node.
as() {
	N=${NUMBER[$1]} KEYS=q/orgs/op-$1
	PLMN=001-0$N QUORATE_NODE=${NODES[$N]} QUORATE_SERVICE=q/services/op-$1/offline/admin.json
	ADMINS="--signer $KEYS/admin-1.key --signer $KEYS/admin-2.key" SIGNER="--signer $KEYS/service.key"
	LINK="$SIGNER --dir $1"
}

# gate DIR NAME MEMBERS runs the current operator's gate with NAME.chain and NAME.key. MEMBERS are further JSON members.
gate() {
	local comma='", "'
	cat >"$1.json" <<-EOF
		{"nodes": ["${QUORATE_NODE//,/$comma}"], "policy": "$QUORATE_POLICY", "state": "$1", "plmns": ["$PLMN"],
		 "tls": {"certificate": "$2.chain", "key": "$2.key"}, $3}
	EOF
	exec quorate slice gate --config "$1.json"
}

# issue NAME ISSUER SUBJECT DAYS EXTENSION... writes NAME.key and NAME.pem. The issuer may be NAME itself.
issue() {
	local name=$1 issuer=$2 subject=$3 days=$4 signer
	shift 4
	signer="-CA $issuer.pem -CAkey $issuer.key"
	[ "$name" != "$issuer" ] || signer=
	(umask 077 && openssl ecparam -name prime256v1 -genkey -noout | openssl pkey -out "$name.key")
	openssl req -config /dev/null -x509 -new -key "$name.key" $signer -subj "$subject" -days "$days" -out "$name.pem" "${@/#/-addext=}"
}

# new_ca NAME creates a root and an issuing CA with openssl, registers the CA and anchors it.
new_ca() {
	issue $1-root $1-root "/O=Operator $N/CN=Root $1" 90 basicConstraints=critical,CA:true keyUsage=critical,keyCertSign,cRLSign
	issue $1-ca $1-root "/O=Operator $N/CN=CA $1" 60 basicConstraints=critical,CA:true,pathlen:0 keyUsage=critical,keyCertSign,cRLSign
	register $1
	quorate slice anchor $SIGNER --plmn $PLMN $1-ca.pem $1-root.pem
}

register() { quorate org ca register $ADMINS --key $1-ca.key --namespace plmn:00100$N $1-ca.pem; }

# sepp NAME CA NUMBER issues a SEPP certificate for the PLMN with that number. NAME.chain has its issuer too.
sepp() {
	local domain=5gc.mnc00$3.mcc001.3gppnetwork.org instance=4947a69a-f61b-4bc1-b9da-$(openssl rand -hex 6)
	issue $1 $2-ca /C=XX/O=$domain 30 "subjectAltName=critical,DNS:sepp.$domain,URI:urn:uuid:$instance" \
		keyUsage=critical,digitalSignature extendedKeyUsage=clientAuth,serverAuth 1.3.6.1.5.5.7.1.34=DER:3006160453455050 \
		crlDistributionPoints=URI:http://pki.example/$2.crl
	cat $1.pem $2-ca.pem >$1.chain
}

publish() { quorate cert submit --profile nf --ca $2-ca.pem --signer $1.key $1.pem; }

# link OPERATOR SLICE FLAG... has an operator offer a link to operator two, which accepts it. It prints the link's id.
link() {
	as $1
	quorate slice offer $LINK --visited $PLMN --home 001-02 --slice $2 --drain 0s "${@:3}" offer.json >/dev/null
	as two
	quorate slice accept $LINK --json offer.json | grep -o '[0-9a-f]\{64\}'
}

# call NAME PATH FLAG... sends a request to operator two's gate with the certificate NAME. It prints the answer and its status.
call() {
	curl -sS --http2 --path-as-is --cacert two-root.pem --cert $1.chain --key $1.key --connect-to ::${GATE-} -w ' %{http_code}' \
		"${@:3}" "https://$HOME_SEPP$2" || true
}

# post NAME PATH JSON FLAG... is call with a body.
post() { call $1 $2 -H 'Content-Type: application/json' --data-binary "$3" "${@:4}"; }
