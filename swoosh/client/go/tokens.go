package swoosh

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"net/http"
	"strconv"
	"time"
)

const longestTokenLife = 5 * time.Minute

// keyToken is a read token that the client has made from its key, because a node asked for one.
type keyToken struct {
	text      string
	clusterID string
	life      time.Duration
	ahead     time.Duration // how far the node's clock is ahead of this machine's
	renewAt   time.Time
}

func readToken(key ed25519.PrivateKey, clusterID string, expiresAt int64) string {
	signed := fmt.Sprintf("swoosh/expiring-read-token/v1\n%s\n%d", clusterID, expiresAt)
	return fmt.Sprintf("swoosh-read-%x%x-%d", key.Public(), ed25519.Sign(key, []byte(signed)), expiresAt)
}

func (c *Client) renew(token keyToken) string {
	now := time.Now()
	token.text = readToken(c.config.Key, token.clusterID, now.Add(token.ahead+token.life).Unix())
	token.renewAt = now.Add(token.life / 2)
	c.token.Store(&token)
	return token.text
}

func (c *Client) currentToken() string {
	switch token := c.token.Load(); {
	case token == nil:
		return ""
	case time.Now().After(token.renewAt):
		return c.renew(*token)
	default:
		return token.text
	}
}

// sendWithToken sends a request, and repeats a read once if the node asks for a token that the key can make.
func (c *Client) sendWithToken(ctx context.Context, at int, r request) (*response, error) {
	if c.config.Token != "" || c.config.Key == nil || r.body != nil {
		return c.send(ctx, at, r, c.config.Token)
	}
	reply, err := c.send(ctx, at, r, c.currentToken())
	if err != nil {
		return reply, err
	}
	seconds, _ := strconv.ParseUint(reply.header.Get("X-Swoosh-Token-Seconds"), 10, 32)
	asked := keyToken{
		clusterID: reply.header.Get("X-Swoosh-Cluster"),
		life:      min(time.Duration(seconds)*time.Second, longestTokenLife),
	}
	if seconds == 0 || c.config.ClusterID != "" && c.config.ClusterID != asked.clusterID {
		return reply, nil
	}
	if date, err := http.ParseTime(reply.header.Get("Date")); err == nil {
		asked.ahead = time.Until(date)
	}
	return c.send(ctx, at, r, c.renew(asked))
}
