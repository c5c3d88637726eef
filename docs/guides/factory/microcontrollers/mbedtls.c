/* Generates a P-256 key and a self-signed certificate for the profile iot, with Mbed TLS.
 * Usage: mbedtls SERIAL KEY-FILE > cert.der */
#include <stdio.h>
#include <sys/stat.h>

#include <mbedtls/ctr_drbg.h>
#include <mbedtls/entropy.h>
#include <mbedtls/x509_crt.h>

#define TRY(call) do { if ((n = (call)) < 0) { fprintf(stderr, "%s: -0x%x\n", #call, -n); return 1; } } while (0)

int main(int argc, char **argv) {
	static mbedtls_entropy_context entropy;
	static mbedtls_ctr_drbg_context rng;
	static mbedtls_pk_context key;
	static mbedtls_mpi number;
	static mbedtls_x509write_cert cert;
	static unsigned char der[1024];
	char subject[128];
	FILE *storage;
	int n;

	if (argc != 3) return 2;
	snprintf(subject, sizeof subject, "O=Acme Cells,serialNumber=%.64s", argv[1]);

	mbedtls_entropy_init(&entropy);
	mbedtls_ctr_drbg_init(&rng);
	mbedtls_pk_init(&key);
	TRY(mbedtls_ctr_drbg_seed(&rng, mbedtls_entropy_func, &entropy, NULL, 0));
	TRY(mbedtls_pk_setup(&key, mbedtls_pk_info_from_type(MBEDTLS_PK_ECKEY)));
	TRY(mbedtls_ecp_gen_key(MBEDTLS_ECP_DP_SECP256R1, mbedtls_pk_ec(key), mbedtls_ctr_drbg_random, &rng));

	/* A device writes the key to its protected storage here. Mbed TLS fills the buffer from the end. */
	TRY(mbedtls_pk_write_key_der(&key, der, sizeof der));
	umask(077);
	if (!(storage = fopen(argv[2], "wbx")) || fwrite(der + sizeof der - n, n, 1, storage) != 1 || fclose(storage)) {
		perror(argv[2]);
		return 1;
	}

	mbedtls_mpi_init(&number);
	mbedtls_x509write_crt_init(&cert);
	mbedtls_x509write_crt_set_subject_key(&cert, &key);
	mbedtls_x509write_crt_set_issuer_key(&cert, &key);
	mbedtls_x509write_crt_set_md_alg(&cert, MBEDTLS_MD_SHA256);
	TRY(mbedtls_mpi_fill_random(&number, 16, mbedtls_ctr_drbg_random, &rng));
	TRY(mbedtls_x509write_crt_set_serial(&cert, &number));
	TRY(mbedtls_x509write_crt_set_subject_name(&cert, subject));
	TRY(mbedtls_x509write_crt_set_issuer_name(&cert, subject));
	TRY(mbedtls_x509write_crt_set_key_usage(&cert, MBEDTLS_X509_KU_DIGITAL_SIGNATURE));
	/* These dates need no clock. The second one means that the certificate does not expire. */
	TRY(mbedtls_x509write_crt_set_validity(&cert, "20250101000000", "99991231235959"));
	TRY(mbedtls_x509write_crt_der(&cert, der, sizeof der, mbedtls_ctr_drbg_random, &rng));
	return fwrite(der + sizeof der - n, n, 1, stdout) != 1;
}
