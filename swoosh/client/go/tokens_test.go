package swoosh

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestATokenIsMadeOnDemandAndFollowsTheNodesClock(t *testing.T) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	var now, refusals atomic.Int64
	now.Store(time.Now().Add(24 * time.Hour).Unix())
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		sent := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
		end, _ := strconv.ParseInt(sent[strings.LastIndex(sent, "-")+1:], 10, 64)
		w.Header().Set("Date", time.Unix(now.Load(), 0).UTC().Format(http.TimeFormat))
		w.Header().Set("X-Swoosh-Cluster", "ours")
		if sent != readToken(key, "ours", end) || end <= now.Load() || end > now.Load()+400 {
			refusals.Add(1)
			w.Header().Set("X-Swoosh-Token-Seconds", "300")
			w.WriteHeader(http.StatusUnauthorized)
		}
		fmt.Fprint(w, `{"code": "UNSIGNED"}`)
	}))
	defer node.Close()
	read := func(client *Client) error { return client.Get(context.Background(), "/projects", nil, &struct{}{}) }

	client := must(New(Config{Endpoints: []string{node.URL}, Key: key}))
	for _, seconds := range []int64{0, 10, 3600, 10} {
		now.Add(seconds)
		equal(t, "read", read(client), nil)
	}
	equal(t, "refusals", refusals.Load(), 2)

	given := must(New(Config{Endpoints: []string{node.URL}, Key: key, Token: "wrong"}))
	equal(t, "a given token", outcome(nil, read(given)), "UNSIGNED")
}
