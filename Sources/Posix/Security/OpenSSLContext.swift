#if TLS
    import Base
    import COpenSSL
    import Glibc

    /// An `SSL_CTX`. It is not changed after `init`, and so OpenSSL lets threads share it.
    final class OpenSSLContext: TLSContext, @unchecked Sendable {
        private let context: OpaquePointer

        init(_ files: TLSFiles, trustsSystem: Bool) throws(SecurityError) {
            ERR_clear_error()
            guard let context = SSL_CTX_new(TLS_method()) else { throw .openSSL("can't set up TLS") }
            self.context = context
            try restrict()
            // Load the key first. A mismatched certificate then drops it without an error, and the check below reports the
            // mismatch.
            if let path = files.key, SSL_CTX_use_PrivateKey_file(context, path, SSL_FILETYPE_PEM) != 1 {
                throw .openSSL("can't read a key (PEM, without a passphrase) from \(path)")
            }
            if let path = files.certificate {
                if SSL_CTX_use_certificate_chain_file(context, path) != 1 {
                    throw .openSSL("can't read a certificate (PEM) from \(path)")
                }
                if SSL_CTX_check_private_key(context) != 1 {
                    throw SecurityError("the key in \(files.key ?? "no file") does not match the certificate in \(path)")
                }
            }
            if let path = files.authorities {
                if SSL_CTX_load_verify_file(context, path) != 1 { throw .openSSL("can't read certificates (PEM) from \(path)") }
            } else if trustsSystem && SSL_CTX_set_default_verify_paths(context) != 1 {
                throw .openSSL("can't read the system's certificate authorities")
            }
        }

        deinit { SSL_CTX_free(context) }

        /// The system's configuration may require a newer protocol or a higher security level. The TLS 1.2 ciphers are fixed
        /// here.
        private func restrict() throws(SecurityError) {
            let oldest = max(Int(TLS1_2_VERSION), SSL_CTX_ctrl(context, SSL_CTRL_GET_MIN_PROTO_VERSION, 0, nil))
            guard SSL_CTX_ctrl(context, SSL_CTRL_SET_MIN_PROTO_VERSION, oldest, nil) == 1,
                SSL_CTX_set_cipher_list(context, "ECDHE+AESGCM:ECDHE+CHACHA20") == 1
            else { throw .openSSL("can't set up TLS") }
            SSL_CTX_set_security_level(context, max(2, SSL_CTX_get_security_level(context)))
            SSL_CTX_set_options(context, coracle_ssl_options())
            // No session resumption: every connection is verified against the current certificates.
            SSL_CTX_set_num_tickets(context, 0)
            SSL_CTX_ctrl(context, SSL_CTRL_SET_SESS_CACHE_MODE, Int(SSL_SESS_CACHE_OFF), nil)
            SSL_CTX_ctrl(context, SSL_CTRL_MODE, Int(SSL_MODE_RELEASE_BUFFERS), nil)
            // OpenSSL would prompt for a passphrase on the terminal and block the event loop.
            SSL_CTX_set_default_passwd_cb(context) { _, _, _, _ in -1 }
        }

        /// The certificate, with the validity period of its whole chain.
        var certificate: Certificate? {
            guard var own = SSL_CTX_get0_certificate(context).map({ Certificate(x509: $0) }) else { return nil }
            var index: Int32 = 0
            while let issuer = coracle_chain_certificate(context, index).map({ Certificate(x509: $0) }) {
                own = Certificate(
                    names: own.names, notBefore: max(own.notBefore, issuer.notBefore),
                    notAfter: min(own.notAfter, issuer.notAfter))
                index += 1
            }
            return own
        }

        /// A CA file may also hold old or unrelated CAs, so only those on the way from the own certificate to a root count. Of a
        /// CA and its renewal, the later one counts.
        var authorityExpiry: WallTime? {
            let trusted: [(x509: OpaquePointer, end: WallTime)] = (0..<coracle_trusted_count(context)).compactMap { index in
                coracle_trusted_certificate(context, index).map { ($0, Certificate(x509: $0).notAfter) }
            }
            guard var expiry = trusted.map(\.end).max() else { return nil }
            guard var subject = SSL_CTX_get0_certificate(context) else { return expiry }
            var index: Int32 = 0
            while let next = coracle_chain_certificate(context, index) {
                subject = next
                index += 1
            }
            // A CA with the same name and another key leaves an error.
            defer { ERR_clear_error() }
            for _ in trusted.indices {
                let issuers: [(x509: OpaquePointer, end: WallTime)] = trusted.filter {
                    X509_check_issued($0.x509, subject) == X509_V_OK && X509_verify(subject, X509_get0_pubkey($0.x509)) == 1
                }
                guard let issuer = issuers.max(by: { $0.end < $1.end }) else { break }
                expiry = min(expiry, issuer.end)
                if issuer.x509 == subject { break }
                subject = issuer.x509
            }
            return expiry
        }

        func session(_ role: TLSRole, output: ByteBuffer) throws(SecurityError) -> any TLSSession {
            try OpenSSLSession(context, role, output: output)
        }
    }

    extension Certificate {
        init(x509: OpaquePointer) {
            func wallTime(_ time: UnsafePointer<ASN1_TIME>?) -> WallTime {
                var parts = tm()
                return WallTime(microseconds: ASN1_TIME_to_tm(time, &parts) == 1 ? Int64(timegm(&parts)) * 1_000_000 : 0)
            }
            self.init(names: [], notBefore: wallTime(X509_get0_notBefore(x509)), notAfter: wallTime(X509_get0_notAfter(x509)))
            guard let all = coracle_alternative_names(x509) else { return }
            defer { GENERAL_NAMES_free(all) }
            for index in 0..<coracle_name_count(all) {
                guard let name = coracle_name_uri(all, index), let start = ASN1_STRING_get0_data(name) else { continue }
                names.append(ByteView(start: start, count: Int(ASN1_STRING_length(name))).text)
            }
        }
    }

    extension SecurityError {
        /// An error that adds the first reason in OpenSSL's error queue to `what`.
        static func openSSL(_ what: String) -> SecurityError {
            let code = ERR_get_error()
            ERR_clear_error()
            if ERR_GET_LIB(code) == ERR_LIB_SYS { return SecurityError("\(what): \(errorText(ERR_GET_REASON(code)))") }
            return SecurityError(ERR_reason_error_string(code).map { "\(what): \(String(cString: $0))" } ?? what)
        }
    }
#endif
