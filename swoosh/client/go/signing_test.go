package swoosh

import (
	"crypto/ed25519"
	"encoding/hex"
	"encoding/json"
	"os"
	"testing"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func TestPublishedVectors(t *testing.T) {
	var vectors struct {
		Seed, Principal string
		ClusterID       string `json:"cluster_id"`
		Inputs, Invalid []struct {
			Name, Canonical, Hash string
			Value                 json.RawMessage
		}
		Proposals []struct {
			Name, Body string
			Proposal   map[string]any
		}
	}
	err := json.Unmarshal(must(os.ReadFile("../../../docs/reference/signing-vectors.json")), &vectors)
	if err != nil || len(vectors.Inputs) == 0 || len(vectors.Invalid) == 0 || len(vectors.Proposals) == 0 {
		t.Fatal("the vectors are incomplete:", err)
	}
	key := ed25519.NewKeyFromSeed(must(hex.DecodeString(vectors.Seed)))
	equal(t, "principal", Principal(key), vectors.Principal)
	for _, each := range vectors.Inputs {
		canonical := must(Canonical(each.Value))
		equal(t, each.Name, string(canonical), each.Canonical)
		equal(t, each.Name, inputsHash(canonical), each.Hash)
	}
	for _, each := range vectors.Invalid {
		if _, err := Canonical(each.Value); err == nil {
			t.Errorf("%s: not refused", each.Name)
		}
	}
	for _, each := range vectors.Proposals {
		equal(t, each.Name, string(must(sign(key, vectors.ClusterID, each.Proposal))), each.Body)
	}
}

func TestStructsAreSortedByTheirTags(t *testing.T) {
	value := struct {
		A string  `json:"z"`
		B float64 `json:"a"`
	}{"<", 1e6}
	equal(t, "canonical", string(must(Canonical(value))), `{"a":1000000,"z":"<"}`)
}
