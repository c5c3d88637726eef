# A file for Traefik's file provider: Traefik asks quorate gateway about every request.
#
# The gateway may run on another machine, so Traefik authenticates itself with proxy.crt. Generate that with:
#
#   openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=traefik -keyout proxy.key -out proxy.crt
#
# Traefik overwrites X-Forwarded-Tls-Client-Cert only if the client has sent a certificate. Keep RequireAnyClientCert, and do
# not set forwardedHeaders.insecure on the entry point.
tls:
  stores:
    default:
      defaultCertificate:
        certFile: /etc/quorate/tls/own.crt
        keyFile: /etc/quorate/tls/own.key
  options:
    default:
      # Traefik checks only that the client has the certificate's key. The middleware "quorate" does the rest.
      clientAuth:
        clientAuthType: RequireAnyClientCert

http:
  routers:
    devices:
      rule: PathPrefix(`/`)
      tls: {}
      middlewares: [client-certificate, quorate]
      service: application
    # After an upgrade to h2c, a client could send identity headers of its own. It may therefore ask only for a WebSocket.
    upgrades:
      rule: PathPrefix(`/`) && HeaderRegexp(`Upgrade`, `.`)
      tls: {}
      middlewares: [client-certificate, quorate, only-websocket]
      service: application
  middlewares:
    only-websocket:
      headers:
        customRequestHeaders:
          Upgrade: websocket
    client-certificate:
      passTLSClientCert:
        pem: true
    quorate:
      forwardAuth:
        address: https://127.0.0.1:8450
        tls:
          ca: /etc/quorate/tls/own.crt # the gateway's certificate, or its CA
          cert: /etc/quorate/tls/proxy.crt
          key: /etc/quorate/tls/proxy.key
        authRequestHeaders: [X-Forwarded-Tls-Client-Cert]
        # This replaces the headers of the same names that a client sends. Many applications read any punctuation
        # as a hyphen, so it removes every name with other punctuation too.
        authResponseHeadersRegex: (?i)^X-Quorate-|^X-Client-Certificate$|[^-0-9a-z]
  services:
    application:
      loadBalancer:
        servers:
          - url: http://127.0.0.1:8080
