package swoosh

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"time"
)

const (
	slowAnswerTimeout  = 1500 * time.Millisecond // once a lookup has taken this long, the last known addresses are used
	freshAnswerTimeout = 200 * time.Millisecond  // the same, if the last lookup has failed or was slower still
	addressTimeout     = 2 * time.Second         // for each of those addresses
	deniedTimeout      = 10 * time.Minute        // they are given up once DNS has denied the name for this long
)

var standardTransport, _ = http.DefaultTransport.(*http.Transport)

var rememberingTransport = sync.OnceValue(func() *http.Transport {
	transport := standardTransport.Clone()
	transport.DialContext = (&rememberingDialer{lookUp: net.LookupHost, dial: transport.DialContext}).dialContext
	return transport
})

// defaultTransport returns a copy of http.DefaultTransport that keeps working without DNS. If the program has
// replaced that transport, it returns the replacement.
func defaultTransport() http.RoundTripper {
	if http.DefaultTransport != standardTransport || standardTransport.DialContext == nil {
		return http.DefaultTransport
	}
	return rememberingTransport()
}

// rememberingDialer connects to a name's last known addresses while DNS is slow or fails.
type rememberingDialer struct {
	lookUp func(host string) ([]string, error)
	dial   func(ctx context.Context, network, address string) (net.Conn, error)
	names  sync.Map // a *hostName for each host
}

type hostName struct {
	sync.Mutex
	addresses         []string
	running           *lookup
	wasAnsweredInTime bool
	deniedSince       time.Time
}

// record keeps the result of a lookup. The caller holds the lock.
func (n *hostName) record(addresses []string, err error, started time.Time) {
	n.wasAnsweredInTime = err == nil && time.Since(started) < slowAnswerTimeout
	var failure *net.DNSError
	switch {
	case err == nil:
		n.addresses, n.deniedSince = addresses, time.Time{}
	case !errors.As(err, &failure) || !failure.IsNotFound:
	case n.deniedSince.IsZero():
		n.deniedSince = started
	case started.Sub(n.deniedSince) > deniedTimeout:
		n.addresses = nil
	}
}

type lookup struct {
	done      chan struct{}
	waitUntil time.Time
	isFresh   bool // whether it succeeded within freshAnswerTimeout; valid once done is closed
}

func (d *rememberingDialer) dialContext(ctx context.Context, network, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || net.ParseIP(host) != nil {
		return d.dial(ctx, network, address)
	}
	known := d.fallbackAddresses(host)
	if len(known) == 0 {
		return d.dial(ctx, network, address)
	}
	var connection net.Conn
	for _, ip := range known {
		attempt, cancel := context.WithTimeout(ctx, addressTimeout)
		connection, err = d.dial(attempt, network, net.JoinHostPort(ip, port))
		cancel()
		if err == nil {
			break
		}
	}
	return connection, err
}

// fallbackAddresses returns the host's last known addresses, or none if DNS works. A slow lookup goes on, and its
// answer serves the next connection.
func (d *rememberingDialer) fallbackAddresses(host string) []string {
	entry, _ := d.names.LoadOrStore(host, &hostName{})
	name := entry.(*hostName)
	current := d.ensureLookup(host, name)
	select {
	case <-current.done:
		if current.isFresh {
			return nil
		}
	case <-time.After(time.Until(current.waitUntil)):
	}
	name.Lock()
	defer name.Unlock()
	return name.addresses
}

// ensureLookup returns the host's running lookup, and starts one if there is none.
func (d *rememberingDialer) ensureLookup(host string, name *hostName) *lookup {
	name.Lock()
	defer name.Unlock()
	if name.running == nil {
		patience := freshAnswerTimeout
		if name.wasAnsweredInTime {
			patience = slowAnswerTimeout
		}
		name.running = &lookup{done: make(chan struct{}), waitUntil: time.Now().Add(patience)}
		go func(started time.Time) {
			addresses, err := d.lookUp(host)
			name.Lock()
			defer name.Unlock()
			name.record(addresses, err, started)
			name.running.isFresh = err == nil && time.Since(started) < freshAnswerTimeout
			close(name.running.done)
			name.running = nil
		}(time.Now())
	}
	return name.running
}
