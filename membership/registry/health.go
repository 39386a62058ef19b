package registry

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/transport/rpc"
)

// Check decides whether an instance is healthy. An instance with a Check begins unhealthy, and is probed at once.
type Check struct {
	Probe    Probe         // required
	Interval time.Duration // between probes; default 1 s
	Timeout  time.Duration // after which a probe has failed; default Interval
	Passes   int           // results in a row that make the instance healthy; default 2
	Failures int           // results in a row that make the instance unhealthy; default 3

	inherited bool // Registration.Instance has made this copy
}

// Probe tests the instance at an address once, and returns nil if it is healthy. It should return when ctx is done. While a
// probe hangs, the check keeps failing and starts no further probe.
type Probe func(ctx context.Context, addr string) error

// TCP returns a probe that passes if the instance accepts a connection.
func TCP() Probe {
	return func(ctx context.Context, addr string) error {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	}
}

// RPC returns a probe that passes if a method answers the request without an error. Each probe makes a new connection. The
// config's Addr defaults to the instance's address. Beyond the loopback the config needs TLS or Insecure.
func RPC[Req, Resp any](cfg rpc.ClientConfig, method string, request Req) Probe {
	return func(ctx context.Context, addr string) error {
		each := cfg
		each.Addr = cmp.Or(cfg.Addr, addr)
		client, err := rpc.NewClient(each)
		if err != nil {
			return err
		}
		defer func() { _ = client.Close() }()
		_, err = rpc.Call[Req, Resp](ctx, client, method, request)
		return err
	}
}

// HTTP returns a probe that passes if a GET has a status from 200 to 299. A url that begins with a slash is a path at the
// instance's address. With a nil client, each probe makes a new connection, without a proxy and without redirects.
func HTTP(client *http.Client, url string) Probe {
	client = cmp.Or(client, &http.Client{
		Transport:     &http.Transport{DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	})
	return func(ctx context.Context, addr string) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
		if err != nil {
			return err
		}
		if request.URL.Scheme == "" {
			request.URL.Scheme, request.URL.Host = "http", addr
		}
		response, err := client.Do(request)
		if err != nil {
			return err
		}
		_ = response.Body.Close()
		if response.StatusCode/100 != 2 {
			return fmt.Errorf("registry: GET %s: status %d", request.URL.Redacted(), response.StatusCode)
		}
		return nil
	}
}

// checker runs the Check of one instance.
type checker struct {
	Check
	addr    string
	overdue chan error // gets the result of a probe that has timed out; nil if there is none
}

func newChecker(c Check, addr string) (*checker, error) {
	if c.Probe == nil || c.Interval < 0 || c.Timeout < 0 || c.Passes < 0 || c.Failures < 0 {
		return nil, fmt.Errorf("%w Check: Probe is required, and no field may be negative", ErrInvalid)
	}
	c.Interval, c.Passes, c.Failures = cmp.Or(c.Interval, time.Second), cmp.Or(c.Passes, 2), cmp.Or(c.Failures, 3)
	c.Timeout = cmp.Or(c.Timeout, c.Interval)
	return &checker{Check: c, addr: addr}, nil
}

// run probes until ctx is done. It reports the first verdict and each change: nil for healthy, otherwise the last failure.
func (c *checker) run(ctx context.Context, report func(error)) {
	var passes, failures int
	var decided, healthy bool
	for ok := true; ok; ok = backoff.Sleep(ctx, c.Interval) == nil {
		err := c.probe(ctx)
		if err == nil {
			passes, failures = passes+1, 0
		} else {
			passes, failures = 0, failures+1
		}
		if ctx.Err() == nil && (passes == c.Passes || failures == c.Failures) && (!decided || healthy != (err == nil)) {
			decided, healthy = true, err == nil
			report(err)
		}
	}
}

func (c *checker) probe(ctx context.Context) error {
	if c.overdue != nil && len(c.overdue) == 0 {
		return fmt.Errorf("registry: the previous probe still hangs: %w", context.DeadlineExceeded)
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- c.Probe(ctx, c.addr) }()
	select {
	case err := <-result:
		c.overdue = nil
		return err
	case <-ctx.Done():
		c.overdue = result
		return fmt.Errorf("registry: probe: %w", ctx.Err())
	}
}
