package swoosh

import (
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"maps"
	"os"
)

// LoadKey reads a private key as `swoosh init` and `swoosh keys new` write it: Ed25519 in unencrypted PKCS #8 PEM.
func LoadKey(path string) (ed25519.PrivateKey, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if block, _ := pem.Decode(content); block != nil {
		parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
		if key, ok := parsed.(ed25519.PrivateKey); err == nil && ok {
			return key, nil
		}
	}
	return nil, fmt.Errorf("swoosh: %s is not an unencrypted Ed25519 private key; `swoosh keys new` makes one", path)
}

// Principal returns the name by which a cluster knows a key.
func Principal(key ed25519.PrivateKey) string {
	return fmt.Sprintf("hmmm:pubkey:ed25519:%x", key.Public())
}

func inputsHash(canonical []byte) string {
	return fmt.Sprintf("sha256-%x", sha256.Sum256(append([]byte("swoosh/inputs/v1\n"), canonical...)))
}

// sign returns the body of POST /transition. The cluster's id is signed, but not sent.
func sign(key ed25519.PrivateKey, clusterID string, proposal map[string]any) ([]byte, error) {
	signed, sent := maps.Clone(proposal), maps.Clone(proposal)
	signed["cluster_id"] = clusterID
	canonical, err := Canonical(signed)
	if err != nil {
		return nil, err
	}
	signature := ed25519.Sign(key, append([]byte("swoosh/proposal/v1\n"), canonical...))
	sent["signature"] = base64.RawURLEncoding.EncodeToString(signature)
	return Canonical(sent)
}
