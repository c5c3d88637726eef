# These functions set up the machines, as the guides describe. An organisation's folder is always called org.

# fingerprint prints what a member tells others on the telephone.
fingerprint() { prints . quorate gov member list | sed -nE 's/.*fingerprint ([0-9a-f]{64}).*/\1/p'; }

# confirmations prints the flags with which a newcomer trusts the founder's ledger.
confirmations() {
	for member in $(head -n 2 ../members); do
		echo "--confirmed $member=$(on "$member" fingerprint)"
	done
}

init() { quorate init org --dns $ORG.example --host localhost --port $PORT "$@"; }
apply() { quorate join org --node $NODES $(confirmations) --org $ORG --yes --json "$@" >applied.json; }
fetch_policy() { quorate policy fetch --node $NODES $(confirmations) --out policy; }

# approve PROPOSER has the rest of a quorum vote for the newest proposal.
approve() {
	for member in $(head -n 3 ../members); do
		[ $member = $1 ] || on $member quorate gov approve $GOVERNANCE --yes "$(jq .proposal proposed.json)" "${@:2}"
	done
}

# admit has the members accept this machine's application.
admit() {
	on founder quorate gov propose $GOVERNANCE --approve --yes --json \
		--confirmed "$ORG=$(jq -r .application_fingerprint applied.json)" "$PWD/org/application" >proposed.json
	approve founder
}

become_member() {
	admit
	within 90 prints " $ORG .*member set $(($(wc -l <../members) + 1))" on founder quorate gov member list
	within 30 quorate join org --yes
	[ $ORG != partner ] || adjust_service
	echo $ORG >>../members
	echo $NODES,$NODE >../nodes
}

replace_keys() {
	local before
	before=$(fingerprint)
	quorate gov member rotate $CONFIG $GOVERNANCE --yes --json >proposed.json
	approve $ORG
	within 90 has_other_fingerprint $before
}
has_other_fingerprint() { [[ $(fingerprint) =~ ^.{64}$ && $BASH_REMATCH != "$1" ]]; }

# adjust_service lets a service sign people in by phone, and reach other operators on this host.
adjust_service() {
	cat org/root.pem >>$SSL_CERT_FILE
	edit org/quorate.json '.components.login.phone_app = true | .outbound.allow = ["127.0.0.0/8"]'
}

# phone_range prints the prefix of this operator's phone numbers.
phone_range() { echo +86$PORT; }

# add_users gives a service a person, an app, and a certificate that its CA has signed before it moved to Quorate.
add_users() {
	mkdir users
	quorate person enrol --phone $(phone_range)000001 --card users/card --name Alice --claim birthdate=1990-05-01
	quorate app register --name Wiki --redirect https://wiki.$ORG.example/back --exempt --json >users/app.json
	openssl req -config /dev/null -x509 $NEW_KEY -keyout key -out users/imported.pem -days 900 -subj /CN=old.$ORG.example \
		-CA org/state/chain.pem -CAkey org/state/ca.key -addext subjectAltName=DNS:old.$ORG.example
	quorate authority certificate import users/imported.pem
}

# add_network MNC anchors an operator's CA for its mobile network, and publishes the certificate of its slice gate.
add_network() {
	local domain=5gc.mnc0$1.mcc001.3gppnetwork.org
	openssl pkey -in org/state/service.key -pubout -out service.pub
	quorate contract appoint slicing service.pub --role anchor $ADMIN --yes
	quorate contract appoint slicing service.pub --role link $ADMIN --yes
	quorate slice anchor --signer org/state/service.key --plmn 001-$1 org/state/chain.pem
	openssl req -config /dev/null -x509 $NEW_KEY -keyout sepp.key -out sepp.pem -days 700 -subj /C=XX/O=$domain \
		-CA org/state/chain.pem -CAkey org/state/ca.key \
		-addext subjectAltName=critical,DNS:sepp.$domain,URI:urn:uuid:4947a69a-f61b-4bc1-b9da-0000000000$1 \
		-addext keyUsage=critical,digitalSignature -addext extendedKeyUsage=clientAuth,serverAuth \
		-addext 1.3.6.1.5.5.7.1.34=DER:3006160453455050 -addext crlDistributionPoints=URI:http://pki.example/$1.crl
	openssl x509 -in org/state/chain.pem -out issuer.pem
	quorate cert submit --profile nf --ca issuer.pem --signer sepp.key sepp.pem
}

# own_tls writes a TLS certificate that the owner provides, and that outlasts the test.
own_tls() {
	openssl req -x509 $NEW_KEY -keyout tls.key -out tls.pem -days 900 -subj /CN=$ORG -addext subjectAltName=IP:127.0.0.1
}

# follower FILE SETTINGS writes the configuration of a daemon that follows the founder's ledger.
follower() {
	fetch_policy
	jq -n --arg nodes $NODES --arg monitor $MONITOR \
		'{nodes: $nodes | split(","), $monitor, policy: "policy", state: "state",
		tls: {certificate: "tls.pem", key: "tls.key"}} + '"$2" >$1
}

setup_ca() {
	init
	adjust_service
}
configure_ca() {
	quorate org update --add e164:$(phone_range) $GOVERNANCE --yes
	add_users
}

setup_maker() { init --vendor; }

setup_founder() {
	init --vendor --operator
	adjust_service
	echo founder >../members
	echo $NODE >../nodes
}
configure_founder() {
	quorate org update --add e164:$(phone_range) --add plmn:001-01 $GOVERNANCE --yes
	add_users
	add_network 01
	quorate person match join
}

setup_second() { apply --host localhost --port $PORT --delay 0s; }
setup_third() { apply --host localhost --port $PORT; }

apply_as_operator() { apply --operator --port $PORT --namespace dns:$ORG.example --namespace e164:$(phone_range) "$@"; }
setup_partner() { apply_as_operator --host localhost; }
configure_partner() { add_users; }

setup_vendor() {
	apply --vendor --namespace serial:VENDOR- --namespace dns:vendor.example
	admit
	within 30 prints 'is registered' quorate join org
	quorate org key register --org vendor $ADMIN --yes org/offline/line.key
}

setup_operator() {
	apply_as_operator --service-host localhost --namespace plmn:001-02 --profile server,nf
	admit
	within 30 prints 'quorate serve' quorate join org --yes
	adjust_service
	quorate serve move-database $CONFIG --database "$DATABASE"
}
configure_operator() {
	add_users
	add_network 02
	quorate person match join
}

setup_laptop() {
	fetch_policy
	quorate context add ledger $TRUST
}

setup_replica() { quorate join org --replica --node $NODES $(confirmations) --port $PORT; }

setup_channel() {
	fetch_policy
	init --channel b2b --private --operator --main-node $NODES --main-policy policy
	echo 'export QUORATE_READER=org/offline/admin.key' >>env
}
configure_channel() {
	quorate key new service
	quorate org key register --kind service --org $ORG --right read,accept $ADMIN --yes service.key
}

gateway_with() {
	own_tls
	follower gateway.json '{rules: [{vendors: ["founder"]}],
		forward_auth: {listen: "127.0.0.1:\(env.PORT)", format: "rfc9440"},
		tls_proxies: [{listen: "127.0.0.1:\(env.PORT | tonumber + 1)", backend: env.BACKEND}]} + '"$1"
}
setup_light() { gateway_with '{light: true}'; }
setup_gateway() {
	cp ../founder/org/state/chain.pem .
	SERVICE=$(on founder value HTTP) gateway_with \
		'{operator: "founder",
		files: {cas: [{chain: "chain.pem", service: env.SERVICE}], bundle: "bundle.pem", crls: "crls.pem"}}'
}

setup_station() {
	own_tls
	cp ../vendor/org/offline/line.key .
	openssl req -x509 $NEW_KEY -keyout ca.key -out ca.pem -days 3650 -subj "/O=vendor/CN=Line CA" \
		-addext keyUsage=critical,keyCertSign,cRLSign
	on vendor quorate org ca register --key $PWD/ca.key --namespace VENDOR- --namespace vendor.example $ADMIN --yes \
		$PWD/ca.pem
	follower station.json '{listen: "127.0.0.1:\(env.PORT)", organisation: "vendor", line_key: "line.key", ca: "ca.pem",
		ca_key: "ca.key", ocsp_url: "http://ocsp.vendor.example", serial_prefix: "VENDOR-", dns_suffix: "vendor.example",
		batch_size: 1}'
	quorate batch station client add --config station.json fixture >token
}

setup_homegate() {
	cp ../operator/sepp.pem tls.pem
	cp ../operator/sepp.key tls.key
	follower gate.json '{plmns: ["001-02"], listen: "127.0.0.1:\(env.PORT)", upstream: "http://\(env.BACKEND)"}'
}
setup_visitedgate() {
	cp ../founder/sepp.pem tls.pem
	cp ../founder/sepp.key tls.key
	PARTNER=127.0.0.1:$(on homegate value PORT) follower gate.json \
		'{plmns: ["001-01"], outbound: "127.0.0.1:\(env.PORT)", partners: {"001-02": {address: env.PARTNER}}}'
	quorate slice offer $TRUST --signer ../founder/org/state/service.key --dir state --visited 001-01 --home 001-02 \
		--slice 1-000001 offer.json
	on homegate quorate slice accept $TRUST --signer ../operator/org/state/service.key --dir state $PWD/offer.json
}
setup_slicesync() {
	fetch_policy
	mkdir slices
	cp -r ../homegate/state/terms slices
}
setup_auditor() { fetch_policy; }

setup_adapter() {
	fetch_policy
	own_tls
	quorate-scenarios spectrum contract >spectrum.star
	quorate contract deploy $TRUST --yes spectrum.star \
		$(printf -- '--signer ../%s/org/offline/governance.key ' $(head -n 3 ../members))
}

back_up() {
	rm -f kept/backup.zip
	quorate backup kept/backup.zip $CONFIG
}

# keep_files puts aside, on the first day, the files from which a new machine starts at the end.
keep_files() {
	mkdir kept
	[ ! -d users ] || cp -r users kept
	case $ORG in
	ca | maker | partner)
		back_up
		cp -r org/offline kept/safe
		;;
	operator) tar -c --exclude mirror org | tar -x -C kept ;;
	replica) tar -c --exclude data org | tar -x -C kept ;;
	gateway) cp gateway.json policy chain.pem tls.* kept ;;
	esac
}
take_files() { cp -r ../$1/kept/. .; }

# restore brings the offline keys back afterwards, because the probes and the repairs need them.
restore() {
	quorate restore backup.zip $CONFIG --yes "$@"
	cp -rT safe org/offline
}
setup_ca_backup() { restore --signer safe/governance.key --sole-member; }
setup_last_backup() { restore --signer safe/governance.key --sole-member; }
setup_member_backup() {
	restore
	touch unaccepted
}

# accept_restore takes the guide's steps that follow each restore of one of several members, however old the backup is.
accept_restore() {
	prints database-restored ready
	local repair
	repair=$(grep 'has removed all admins' daemon.log | grep -m 1 -o 'quorate serve admin recover [^"]*')
	eval "$repair"
	quorate serve accept-restore
	rm unaccepted
}

# The admins of the new instance keep their context, because it shares the database.
setup_new_instance() { cp -r ../operator/config .; }
setup_new_gateway() { quorate gateway --config gateway.json --check; }
setup_new_replica() { quorate serve $CONFIG --check; }
