package swoosh

import (
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"net/http"
	"net/url"
	"strings"
)

// pinIn returns the pin of an endpoint of the form https://sha256-PIN@host:port, and otherwise "".
func pinIn(endpoint *url.URL) string {
	if endpoint.Scheme != "https" || !strings.HasPrefix(endpoint.User.String(), "sha256-") {
		return ""
	}
	return endpoint.User.String()
}

// pinned returns a copy of a transport that trusts only the key with this pin, whatever its certificate says.
func pinned(base http.RoundTripper, pin string) (http.RoundTripper, error) {
	transport, ok := base.(*http.Transport)
	if !ok {
		return nil, errors.New("swoosh: an endpoint with a pin needs an *http.Transport")
	}
	transport = transport.Clone()
	transport.DialTLSContext, transport.DialTLS = nil, nil // they would bypass the check
	transport.TLSClientConfig = &tls.Config{
		InsecureSkipVerify: true, // VerifyConnection takes the place of the usual check
		VerifyConnection: func(state tls.ConnectionState) error {
			hash := sha256.Sum256(state.PeerCertificates[0].RawSubjectPublicKeyInfo)
			if "sha256-"+base64.RawURLEncoding.EncodeToString(hash[:]) != pin {
				why := errors.New("the server has another key than the one that its address pins")
				return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: why}
			}
			return nil
		},
	}
	return transport, nil
}
