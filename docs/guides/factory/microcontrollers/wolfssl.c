/* Generates a P-256 key and a self-signed certificate for the profile iot, with wolfSSL.
 * Usage: wolfssl SERIAL KEY-FILE > cert.der */
#include <stdio.h>
#include <sys/stat.h>

#include <wolfssl/options.h>
#include <wolfssl/wolfcrypt/asn_public.h>
#include <wolfssl/wolfcrypt/ecc.h>

#define TRY(call) do { if ((n = (call)) < 0) { fprintf(stderr, "%s: %d\n", #call, n); return 1; } } while (0)

int main(int argc, char **argv) {
	static WC_RNG rng;
	static ecc_key key;
	static Cert cert;
	static byte der[1024];
	FILE *storage;
	int n;

	if (argc != 3) return 2;
	TRY(wc_InitRng(&rng));
	TRY(wc_ecc_init(&key));
	TRY(wc_ecc_make_key(&rng, 32, &key));

	/* A device writes the key to its protected storage here. */
	TRY(wc_EccKeyToDer(&key, der, sizeof der));
	umask(077);
	if (!(storage = fopen(argv[2], "wbx")) || fwrite(der, n, 1, storage) != 1 || fclose(storage)) {
		perror(argv[2]);
		return 1;
	}

	TRY(wc_InitCert(&cert));
	snprintf(cert.subject.org, CTC_NAME_SIZE, "Acme Cells");
	snprintf(cert.subject.serialDev, CTC_NAME_SIZE, "%s", argv[1]);
	cert.sigType = CTC_SHA256wECDSA;
	cert.daysValid = 20 * 365; /* from the time on the device's clock */
	TRY(wc_SetKeyUsage(&cert, "digitalSignature"));
	TRY(wc_MakeCert(&cert, der, sizeof der, NULL, &key, &rng));
	TRY(wc_SignCert(cert.bodySz, cert.sigType, der, sizeof der, NULL, &key, &rng));
	return fwrite(der, n, 1, stdout) != 1;
}
