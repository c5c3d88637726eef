//go:build e2e

package enrolment

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

// outsideVendor creates a root and an intermediate with OpenSSL, and defines functions that make devices and CRLs.
const outsideVendor = `
EC="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
# make NAME makes the device OUT-NAME. Its cert.pem has the intermediate too, and its leaf.pem does not.
make() {
	mkdir $1
	openssl req -x509 $EC -keyout $1/key.pem -out $1/leaf.pem -subj /serialNumber=OUT-$1 -CA sub.pem -CAkey sub.key -days 3000 \
		-addext basicConstraints=CA:false -addext keyUsage=critical,digitalSignature -addext crlDistributionPoints=URI:$CRL
	cat $1/leaf.pem sub.pem > $1/cert.pem
	openssl req -new $EC -keyout $1/new.key -subj /CN=anything -outform DER -out $1/csr.der
}
vendor_ca() { openssl ca -config ca.cnf -cert sub.pem -keyfile sub.key "$@"; }
`

// TestVendorNeverJoins enrols the devices of a vendor that signs nothing but its certificates and its CRL.
func TestVendorNeverJoins(t *testing.T) {
	s, _ := newShell(t, "--members", "1")
	files := httptest.NewServer(http.FileServer(http.Dir(s.dir)))
	defer files.Close()
	s.setenv("CRL", files.URL+"/vendor.crl")
	s.run(outsideVendor + `
		openssl req -x509 $EC -keyout root.key -out root.pem -days 3650 -subj '/O=Outside Vendor/CN=Root'
		openssl req -x509 $EC -keyout sub.key -out sub.pem -days 3600 -subj '/O=Outside Vendor/CN=Device CA' -CA root.pem -CAkey root.key
		printf '[ca]\ndefault_ca=d\n[d]\ndatabase=index.txt\ndefault_md=sha256\ndefault_crl_days=7\n' > ca.cnf; touch index.txt
		for n in A B C D; do make $n; done
		vendor_ca -gencrl -out vendor.crl
		(echo serial,model; echo OUT-A,x; seq -f 'OTHER-%g,y' 2100
			openssl pkey -in B/key.pem -pubout -outform DER | sha256sum | cut -d' ' -f1; echo OUT-D) > lot.csv`)
	s.run(`est_post A; cat A/answer`, `client-not-published.*Device CA`)
	s.fails(`quorate authority foreign-ca add outside A/leaf.pem`, `foreign-ca-refused.*OUT-A.* is not a CA`)
	s.run(`quorate authority foreign-ca add outside root.pem --profile small-cell; quorate authority delivery-note import outside lot.csv
		quorate authority inventory update foreign-outside/OUT-B --dns b.op-one.example
		quorate authority foreign-ca list; quorate authority delivery-note list`, `foreign-outside +listed devices`,
		`foreign-outside +lot.csv +2,?103`)

	const show = `; openssl base64 -d -in B/answer | openssl pkcs7 -inform DER -print_certs -out B/op.pem; ` +
		`openssl x509 -in B/op.pem -noout -text`
	s.run(`cmp_ir A; openssl x509 -in A/op.pem -noout -text`, `OU ?= ?foreign-outside`, `DNS:out-a\.foreign-outside\.`)
	s.run(`est_post B`+show, `DNS:b\.op-one\.example`)
	s.fails(`cmp_ir C`, `not-on-delivery-note.*OUT-C`)
	s.run(`cp D/leaf.pem D/cert.pem; est_post D; cat D/answer`, `client-not-published.*Device CA`)
	s.run(`quorate authority foreign-ca update outside sub.pem; est_post D`, `vendor\.crl: issued`, `200`,
		`certificate .*\ncertificate .*Device CA`)
	s.fails(`quorate authority foreign-ca update outside --crl http://vendor.example/2.crl`, `--remove-crl chains`)
	s.run(`openssl cmp -cmd kur -server $HTTP/.well-known/cmp -trusted $CA -cert A/op.pem -key A/new.key -newkey A/new.key -certout kur.pem
		quorate authority certificate list --device foreign-outside/OUT-A --json | grep -c '"serial"'`, `\b2$`)

	s.run(`export QUORATE_SERVICE=q/services/op-two/offline/admin.json HTTP=$OP_TWO_HTTP CA=$OP_TWO_CA; cp -r A two
		quorate authority foreign-ca add chips root.pem --admit-all --crl none; cmp_ir two; quorate cert status op-two/foreign-chips/OUT-A`, `verdict: good`)

	// Every answer says that the vendor took no part, and none finds the vendor's certificate.
	const absent, name = `vendor took no part`, `op-one/foreign-outside/OUT-A`
	const did = `did:quorate:quorate.example:foreign:op-one:foreign-outside:OUT-A`
	s.run(`quorate cert status --save op.status --save-receipt op.receipt A/op.pem`, absent)
	s.run(`quorate cert verify --status-proof op.status --receipt op.receipt A/op.pem`, absent)
	for _, command := range []string{"status " + name, "status " + did, "history " + name, "history A/op.pem"} {
		s.run("quorate cert "+command, absent)
	}
	s.fails(`quorate cert status A/leaf.pem`, `unknown`)
	s.run(`quorate did resolve `+did, `active`, `org:op-one`)
	s.run(`curl -fsSL --data-urlencode q=`+did+` ${QUORATE_NODE%%,*}/console/main/search`,
		absent, `foreign-outside/OUT-A`)
	s.eventually(`quorate device list`, `foreign-outside/OUT-A +good`)
	s.admittedByGateway("A/op.pem", `(?i)200 OK(?s:.*)X-Quorate-Vendor: op-one/foreign-outside`)

	s.run(`quorate cert suspend $OPERATOR ` + name)
	s.fails(`cmp_ir A`, `client-suspended`)
	s.run(`quorate cert resume $OPERATOR ` + name + `; cmp_ir A`)
	s.fails(`quorate device return $OPERATOR `+name, `foreign-device|owner`)
	s.run(`quorate device retire $OPERATOR op-one/foreign-outside/OUT-D; est_post D; cat D/answer`,
		`client-revoked.*retired`)

	s.run(outsideVendor + `vendor_ca -revoke A/leaf.pem; vendor_ca -gencrl -out vendor.crl; ` +
		`quorate authority foreign-ca update outside`)
	s.fails(`cmp_ir A`, `client-revoked.*CRL of foreign-outside`)
	s.eventually(`quorate cert status `+name+` || true`, `verdict: revoked`)
	s.fails(`quorate cert status A/op.pem`, `verdict: revoked`)

	s.fails(`quorate authority delivery-note remove outside lot.csv`, `foreign-ca-refused.*--revoke`)
	s.run(`quorate cert revoke $OPERATOR op-one/foreign-outside/OUT-B; est_post B; cat B/answer`, `client-revoked`)
	s.run(`quorate authority foreign-ca remove outside --revoke; quorate authority foreign-ca list --json`, `\[\]$`)
}
