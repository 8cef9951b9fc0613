#if TLS
    import Base
    import COpenSSL

    /// An `SSL` between two memory BIOs. They never shrink, so bytes pass through them a record at a time.
    final class OpenSSLSession: TLSSession {
        private let ssl: OpaquePointer
        private let role: TLSRole
        private let output: ByteBuffer
        private(set) var isEstablished = false
        private(set) var hasInputEnded = false

        init(_ context: OpaquePointer, _ role: TLSRole, output: ByteBuffer) throws(SecurityError) {
            ERR_clear_error()
            guard let ssl = SSL_new(context) else { throw .openSSL("can't begin TLS") }
            self.ssl = ssl
            self.role = role
            self.output = output
            SSL_set_bio(ssl, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()))
            if SSL_get_rbio(ssl) == nil || SSL_get_wbio(ssl) == nil { throw .openSSL("can't begin TLS") }
            if verifies {
                SSL_set_verify(ssl, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, nil)
            }
            switch role {
            case .server: SSL_set_accept_state(ssl)
            case .client(let name), .unverifiedClient(let name):
                try expect(name)
                SSL_set_connect_state(ssl)
            case .peer(let isDialler):
                SSL_ctrl(ssl, SSL_CTRL_SET_MIN_PROTO_VERSION, Int(TLS1_3_VERSION), nil)
                if isDialler { SSL_set_connect_state(ssl) } else { SSL_set_accept_state(ssl) }
            }
            try advanceHandshake()
            collectOutput()
        }

        deinit { SSL_free(ssl) }

        private var verifies: Bool {
            if case .unverifiedClient = role { return false }
            return role != .server(needsCertificate: false)
        }

        private func expect(_ name: String) throws(SecurityError) {
            if X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(ssl), name) == 1 { return }
            SSL_set_hostflags(ssl, UInt32(X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS | X509_CHECK_FLAG_NEVER_CHECK_SUBJECT))
            // OpenSSL treats an empty name as matching any certificate.
            if name.isEmpty || SSL_set1_host(ssl, name) != 1 || coracle_set_server_name(ssl, name) != 1 {
                throw SecurityError("'\(name)' is not a valid certificate name")
            }
        }

        var remoteCertificate: Certificate? { SSL_get0_peer_certificate(ssl).map { Certificate(x509: $0) } }

        func receive(_ bytes: ByteView, into plaintext: ByteBuffer) throws(SecurityError) {
            defer { collectOutput() }
            var rest = bytes
            while !rest.isEmpty && !hasInputEnded {
                // `SSL_get_error` would mistake another connection's error for this one's.
                if ERR_peek_error() != 0 { ERR_clear_error() }
                let count = min(rest.count, tlsRecordBytesMax)
                if BIO_write(SSL_get_rbio(ssl), rest.start, Int32(count)) != count { throw failure() }
                rest = rest.dropFirst(count)
                if !isEstablished { try advanceHandshake() }
                if isEstablished { try decrypt(into: plaintext) }
            }
        }

        private func advanceHandshake() throws(SecurityError) {
            let result = SSL_do_handshake(ssl)
            isEstablished = result == 1
            if !isEstablished && SSL_get_error(ssl, result) != SSL_ERROR_WANT_READ { throw failure() }
        }

        private func decrypt(into plaintext: ByteBuffer) throws(SecurityError) {
            while BIO_ctrl_pending(SSL_get_rbio(ssl)) > 0 || SSL_has_pending(ssl) == 1 {
                let count = SSL_read(ssl, plaintext.reserve(tlsRecordBytesMax).baseAddress, Int32(tlsRecordBytesMax))
                if count > 0 {
                    plaintext.commit(Int(count))
                    continue
                }
                let error = SSL_get_error(ssl, count)
                if error != SSL_ERROR_WANT_READ && error != SSL_ERROR_ZERO_RETURN { throw failure() }
                hasInputEnded = error == SSL_ERROR_ZERO_RETURN
                return
            }
        }

        func seal(_ plaintext: ByteView) throws(SecurityError) {
            check(
                isEstablished && !plaintext.isEmpty && plaintext.count <= tlsRecordBytesMax,
                "an established session encrypts one TLS record at a time")
            if SSL_write(ssl, plaintext.start, Int32(plaintext.count)) != plaintext.count { throw failure() }
            collectOutput()
        }

        func endOutput() {
            SSL_shutdown(ssl)
            collectOutput()
        }

        private func collectOutput() {
            let count = BIO_ctrl_pending(SSL_get_wbio(ssl))
            if count > 0 { output.commit(Int(BIO_read(SSL_get_wbio(ssl), output.reserve(count).baseAddress, Int32(count)))) }
        }

        private func failure() -> SecurityError {
            defer { ERR_clear_error() }
            let verdict = SSL_get_verify_result(ssl)
            if case .client(let name) = role, verdict == X509_V_ERR_HOSTNAME_MISMATCH || verdict == X509_V_ERR_IP_ADDRESS_MISMATCH
            {
                return SecurityError("its certificate is not valid for \(name)", cause: .wrongName)
            }
            if verifies && verdict != X509_V_OK {
                return SecurityError(
                    "its certificate is not accepted: \(String(cString: X509_verify_cert_error_string(verdict)))",
                    cause: .untrustedCertificate)
            }
            let code = ERR_peek_error()
            switch ERR_GET_LIB(code) == ERR_LIB_SSL ? ERR_GET_REASON(code) : 0 {
            case SSL_R_WRONG_VERSION_NUMBER where !isEstablished: return SecurityError("it does not speak TLS on this port")
            case SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE: return SecurityError("it presented no certificate")
            case SSL_R_TLSV13_ALERT_CERTIFICATE_REQUIRED: return SecurityError("it refused the connection: certificate required")
            case let reason where reason >= SSL_AD_REASON_OFFSET && reason < SSL_AD_REASON_OFFSET + 256:
                let alert = String(cString: SSL_alert_desc_string_long(reason - SSL_AD_REASON_OFFSET))
                return SecurityError("it refused the connection: \(alert)")
            default: return .openSSL("TLS failed")
            }
        }
    }
#endif
