# Common tasks. deploy/README.md describes the release, the package and the container image.

DIST ?= dist
PROGRAMS = quorate quorate-node quorate-gateway quorate-scenarios
VERSION := $(shell sed -n 's/^const Version = "\(.*\)"$$/\1/p' internal/release/release.go)
PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64
SBOM ?= go run github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.10.0
NFPM ?= go run github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.49.1
# With PKCS11=1 the programs can use hardware modules. They then need a C compiler to build, and libc to run.
PKCS11 ?= 0
# A release has the newest patch of the Go version in go.mod, which the go command downloads if necessary. go.mod itself
# asks for no patch, so that nothing else needs a download. To repeat an earlier build, set this to a name like go1.27.5.
RELEASE_GO ?= $$(go list -m -f 'go{{.Version}}' go@patch)
BENCHMARKS ?= publish ocsp revoke

# Archives and man pages have the time of the last commit, so that two builds of it are identical.
export SOURCE_DATE_EPOCH ?= $(or $(shell git log -1 --format=%ct 2>/dev/null),0)

.PHONY: build quick test lint soak bench package licences version release release-files clean $(PROGRAMS:%=$(DIST)/%)

build: $(PROGRAMS:%=$(DIST)/%)

$(PROGRAMS:%=$(DIST)/%):
	CGO_ENABLED=$(PKCS11) go build $(BUILDFLAGS) -tags pkcs11 -trimpath -ldflags='-s -w' -o $@ ./cmd/$(@F)

quick:
	.ci/quick

test:
	go test ./...

lint:
	@files=$$(git ls-files -z '*.go' | xargs -0 gofmt -l); [ -z "$$files" ] || { echo "gofmt would change: $$files"; exit 1; }
	go mod tidy -diff
	go vet -tags e2e ./...
	go run honnef.co/go/tools/cmd/staticcheck@v0.8.2 -tags e2e ./...

soak:
	.ci/soak

bench:
	set -e; for benchmark in $(BENCHMARKS); do go run ./cmd/quorate-bench $$benchmark; done

licences:
	mkdir -p $(DIST)
	CGO_ENABLED=$(PKCS11) deploy/licences -tags pkcs11 $(PROGRAMS:%=./cmd/%) >$(DIST)/THIRD-PARTY-LICENSES

version:
	@echo $(VERSION)

package: PKCS11 = 1
package: STAGE = $(DIST)/stage
package: licences $(PROGRAMS:%=$(DIST)/%)
	rm -rf $(STAGE) && mkdir -p $(STAGE)/man
	go run -tags pkcs11 -trimpath ./programs/gendocs man $(STAGE)/man && gzip -9n $(STAGE)/man/*
	set -e; for shell in bash zsh fish; do $(DIST)/quorate completion $$shell >$(STAGE)/$$shell; done
	gzip -9n <CHANGELOG.md >$(STAGE)/changelog.gz
	ARCH=$$(go env GOARCH) VERSION=$(VERSION) BIN=$(DIST) STAGE=$(STAGE) \
		$(NFPM) package --config deploy/debian/nfpm.yaml --packager deb --target $(DIST)

release:
	set -e; toolchain=$(RELEASE_GO); GOTOOLCHAIN=$$toolchain $(MAKE) release-files

# The release is in $(DIST)/release. Its programs have no version control data, which would differ with a clone's tags.
release-files: WORK = $(DIST)/work
release-files: OUT = $(DIST)/release
release-files: BUILD = $(MAKE) BUILDFLAGS=-buildvcs=false
release-files:
	rm -rf $(WORK) $(OUT) && mkdir -p $(OUT)
	set -e; for platform in $(PLATFORMS); do \
		os=$${platform%/*} arch=$${platform#*/}; dir=$(WORK)/$${os}_$$arch; name=quorate_$(VERSION)_$${os}_$$arch; \
		if [ $$os = linux ]; then programs="$(PROGRAMS)"; else programs=quorate; fi; \
		GOOS=$$os GOARCH=$$arch $(BUILD) licences build DIST=$$dir PROGRAMS="$$programs" PKCS11=0; \
		if [ $$os = windows ]; then mv $$dir/quorate $$dir/quorate.exe; fi; \
		cp LICENSE $$dir; \
		tar --create --file $(OUT)/$$name.tar --directory $$dir --transform "s,^\.,$$name," --format ustar --sort name \
			--owner 0 --group 0 --numeric-owner --mode u=rwX,go=rX,a-s --mtime @$(SOURCE_DATE_EPOCH) .; \
		gzip -9n $(OUT)/$$name.tar; \
	done
	$(BUILD) package DIST=$(WORK)/deb_$$(go env GOARCH)
	mv $(WORK)/deb_*/*.deb $(OUT)
	set -e; for program in $(WORK)/*/quorate*; do \
		$(SBOM) bin -json -noserial -notimestamp -std -version v$(VERSION) \
			-output $(OUT)/$$(basename $$program .exe)_$(VERSION)_$$(basename $$(dirname $$program)).cdx.json $$program; \
	done
	cd $(OUT) && export LC_ALL=C && sha256sum quorate* >SHA256SUMS

clean:
	rm -rf dist
