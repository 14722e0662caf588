package swoosh

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
)

// Proposal is a step to propose. Only Transition is required.
type Proposal struct {
	Project    string // "default" if empty
	Transition string // a transition of the statechart, such as TASK_CLAIMED
	Inputs     any    // a map or struct that Canonical takes
	// IdemKey names the operation: a project applies each key at most once. Choose it yourself, so that you can repeat
	// the call after a crash. If it is empty, each call is a new operation.
	IdemKey string
	// DecidedOn is the hash of the state on which the decision rests; by default the current state. If that state has
	// changed when the step is applied, the step is refused with STALE_STATE.
	DecidedOn string
	Resubmit  bool     // after STALE_STATE, propose the same step on the new state
	WindowID  string   // for a step that is allowed only at certain times; default: the one that the cluster names
	Evidence  []string // UCXL addresses
}

// Accepted is a step that is stored on a majority of the nodes.
type Accepted struct {
	Project    string `json:"project"`
	Transition string `json:"transition"`
	IdemKey    string `json:"idem_key"`
	Index      int64  `json:"index"` // its entry in the cluster's log
	Seq        int64  `json:"seq"`   // its position among the project's steps
	HLC        string `json:"hlc"`
	StateHash  string `json:"state_post_hash"` // the project's state after it
	Duplicate  bool   `json:"duplicate"`       // an earlier call or attempt stored it, and this is the original result
}

// Propose signs a step, and sends it until its outcome is known or the context ends. After an *UnknownError the step
// may have been applied. After any other error, such as a *RefusedError or ErrUnavailable, this call has not applied it.
func (c *Client) Propose(ctx context.Context, proposal Proposal) (*Accepted, error) {
	if len(c.config.Key) != ed25519.PrivateKeySize {
		return nil, errors.New("swoosh: set Config.Key to propose; LoadKey reads one from a file")
	}
	s, err := newSubmission(c, proposal)
	if err != nil {
		return nil, err
	}
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	accepted, err := s.run(ctx)
	if err != nil && s.doubt {
		return nil, &UnknownError{s.IdemKey, err}
	}
	return accepted, err
}

// submission is one call of Propose, with all its attempts.
type submission struct {
	Proposal
	fillsWindow bool // the caller has named no window
	client      *Client
	inputs      json.RawMessage
	doubt       bool // an earlier attempt may have been applied, or may still be
	corrected   bool // the clock or the cluster's id was corrected, which is tried only once
}

func newSubmission(client *Client, proposal Proposal) (*submission, error) {
	inputs, err := Canonical(proposal.Inputs)
	if err != nil {
		return nil, fmt.Errorf("swoosh: inputs: %w", err)
	}
	if string(inputs) == "null" {
		inputs = []byte("{}")
	}
	if proposal.Project == "" {
		proposal.Project = "default"
	}
	if proposal.IdemKey == "" {
		var random [16]byte
		if _, err := rand.Read(random[:]); err != nil {
			return nil, err
		}
		proposal.IdemKey = fmt.Sprintf("%s:-:%s:%x", proposal.Project, proposal.Transition, random)
	}
	return &submission{Proposal: proposal, client: client, inputs: inputs, fillsWindow: proposal.WindowID == ""}, nil
}

func (s *submission) run(ctx context.Context) (*Accepted, error) {
	var pauses backoff
	body, err := s.signed(ctx)
	if err != nil {
		return nil, err
	}
	for {
		reply, doubt, err := s.client.deliver(ctx, request{"/transition", body, s.Resubmit})
		s.doubt = s.doubt || doubt
		if err != nil {
			return nil, err
		}
		if reply.ok() {
			return s.accepted(reply)
		}
		refused := reply.refusal()
		s.client.clock.observe(refused.HLCLast)
		s.doubt = s.doubt && !settles(refused.Code)
		if s.adjust(refused, reply.header) {
			if body, err = s.signed(ctx); err != nil {
				return nil, err
			}
			continue
		}
		if !s.doubt {
			return nil, refused
		}
		// A delayed attempt may still be applied. Repeat the same bytes until they are accepted or too old for that.
		if pauses.wait(ctx, 0); ctx.Err() != nil {
			return nil, refused
		}
	}
}

// settles reports whether a refusal also rules out every earlier attempt with the same key.
func settles(code string) bool {
	return code == "STALE_STATE" || code == "HLC_REGRESSION" || code == "HLC_TIE" || code == "IDEM_KEY_REUSED"
}

// adjust learns from a refusal, and reports whether the proposal should be signed and sent again.
func (s *submission) adjust(refused *RefusedError, header http.Header) bool {
	switch code := refused.Code; {
	case code == "HLC_REGRESSION" || code == "HLC_TIE":
		return true
	case code == "STALE_STATE" && (s.DecidedOn == "" || s.Resubmit):
		if s.DecidedOn = refused.PartHash; s.DecidedOn == "" {
			s.DecidedOn = refused.StateHash
		}
		return s.DecidedOn != ""
	case s.fillsWindow && refused.WindowID != "" && refused.WindowID != s.WindowID:
		s.WindowID = refused.WindowID
		return true
	case code == "HLC_SKEW" && !s.corrected:
		if now, err := http.ParseTime(header.Get("Date")); err == nil {
			s.client.clock.set(now)
			s.corrected = true
		}
		return s.corrected
	case code == "BAD_SIGNATURE" && !s.corrected && s.client.config.ClusterID == "":
		s.client.reportedID.Store(nil) // a cluster that is restored from a backup gets a new id
		s.corrected = true
		return true
	}
	return false
}

func (s *submission) signed(ctx context.Context) ([]byte, error) {
	clusterID, err := s.client.clusterID(ctx)
	if err != nil {
		return nil, err
	}
	head := s.DecidedOn
	if head == "" {
		head = "genesis" // saves a read: many steps need no state, and the refusal of another names the current one
	}
	return sign(s.client.config.Key, clusterID, map[string]any{
		"project":            s.Project,
		"transition":         s.Transition,
		"current_state_hash": head,
		"inputs":             s.inputs,
		"inputs_hash":        inputsHash(s.inputs),
		"signer":             Principal(s.client.config.Key),
		"idem_key":           s.IdemKey,
		"hlc":                s.client.clock.next(),
		"window_id":          s.WindowID,
		"evidence":           append([]string{}, s.Evidence...),
	})
}

func (s *submission) accepted(reply *response) (*Accepted, error) {
	accepted := Accepted{IdemKey: s.IdemKey}
	if json.Unmarshal(reply.body, &accepted) != nil || accepted.StateHash == "" {
		s.doubt = true
		return nil, reply.refusal()
	}
	s.client.clock.observe(accepted.HLC)
	return &accepted, nil
}

func (c *Client) clusterID(ctx context.Context) (string, error) {
	if c.config.ClusterID != "" {
		return c.config.ClusterID, nil
	}
	if id := c.reportedID.Load(); id != nil {
		return *id, nil
	}
	var health struct {
		ClusterID string `json:"cluster_id"`
	}
	if err := c.Get(ctx, "/health", nil, &health); err != nil {
		return "", err
	}
	if health.ClusterID == "" {
		return "", errors.New("swoosh: /health names no cluster; check that the endpoint leads to a SWOOSH node")
	}
	c.reportedID.Store(&health.ClusterID)
	return health.ClusterID, nil
}
