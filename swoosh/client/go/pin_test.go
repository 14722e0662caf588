package swoosh

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestOnlyATrustedServerGetsAProposal(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		equal(t, "authorization", r.Header.Get("Authorization"), "")
		io.WriteString(w, `{"state_post_hash": "h"}`)
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	pinnedTo := func(key []byte) string {
		hash := sha256.Sum256(key)
		return strings.Replace(server.URL, "//", "//sha256-"+base64.RawURLEncoding.EncodeToString(hash[:])+"@", 1)
	}
	for name, each := range map[string]struct {
		endpoint  string
		transport http.RoundTripper
		want      string
	}{
		"own authority":     {server.URL, server.Client().Transport, "accepted"},
		"unknown authority": {server.URL, nil, "unavailable"},
		"pinned key":        {pinnedTo(server.Certificate().RawSubjectPublicKeyInfo), nil, "accepted"},
		"another key":       {pinnedTo([]byte("another")), server.Client().Transport, "unavailable"},
	} {
		key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
		config := Config{Endpoints: []string{each.endpoint}, Key: key, ClusterID: "c", Transport: each.transport}
		client := must(New(config))
		ctx, cancel := context.WithCancel(context.Background())
		inner := client.http[0].Transport
		client.http[0].Transport = roundTripper(func(r *http.Request) (*http.Response, error) {
			response, err := inner.RoundTrip(r)
			if err != nil {
				cancel() // one attempt is enough
			}
			return response, err
		})
		equal(t, name, outcome(client.Propose(ctx, Proposal{Transition: "T", DecidedOn: "g"})), each.want)
		cancel()
	}
}
