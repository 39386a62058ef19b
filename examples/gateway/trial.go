package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/transport/load"
	"github.com/coterie-go/coterie/transport/metrics"
)

const phase = 3 * time.Second

// user is one caller of the trial.
type user struct {
	name, token, url string
	client           *http.Client
	latency          metrics.Histogram // from the planned start of a request, also of a rejected one

	requests, limited, blocked, fallbacks atomic.Int64
}

func (s *system) newUser(name, token string) *user {
	roots := x509.NewCertPool()
	roots.AddCert(s.cert)
	link := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, MaxConnsPerHost: 16, MaxIdleConnsPerHost: 16}
	return &user{name: name, token: token, url: "https://" + s.addr, client: &http.Client{Transport: link}}
}

// ask sends a request such as "GET /orders/7".
func (u *user) ask(ctx context.Context, request string) (status int, text string, err error) {
	method, path, _ := strings.Cut(request, " ")
	r := must(http.NewRequestWithContext(ctx, method, u.url+path, nil))
	r.Header.Set("Authorization", "Bearer "+u.token)
	response, err := u.client.Do(r)
	if err != nil {
		return 0, "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return response.StatusCode, string(body), err
}

// run sends the requests in turn, for one phase. Each request names a new item.
func (u *user) run(ctx context.Context, rate float64, requests ...string) error {
	report, err := load.Run(ctx, load.Config{Rate: rate, Duration: phase}, func(ctx context.Context) error {
		n := int(u.requests.Add(1))
		switch status, text, err := u.ask(ctx, fmt.Sprintf(requests[n%len(requests)], n)); {
		case err != nil:
			return err
		case text == errLimited.Error():
			u.limited.Add(1)
		case text == errBlocked.Error():
			u.blocked.Add(1)
		case text == standardOffer:
			u.fallbacks.Add(1)
		case status != http.StatusOK || !strings.Contains(text, " for "+u.name+","):
			return fmt.Errorf("%s got %d: %s", u.name, status, text)
		}
		return nil
	})
	u.latency.Merge(report.Latency)
	return cmp.Or(err, report.FirstError)
}

func trial(ctx context.Context, out io.Writer) error {
	s, err := start(0, usual, io.Discard)
	if err != nil {
		return err
	}
	defer s.close()
	var users []*user
	for _, name := range strings.Fields("flooder ann bob cem dia eve fay gus hal ida jon") {
		users = append(users, s.newUser(name, s.issuer.issue(name, "customer")))
	}
	step := func(title string, work time.Duration, event func() error, requests ...string) {
		fmt.Fprintln(out, title)
		for _, each := range s.services {
			each.work.Store(int64(work))
		}
		var all errgroup.Group
		for _, u := range users[1:] {
			all.Go(func() error { return u.run(ctx, usual.rate/2, requests...) })
		}
		err = errors.Join(err, event(), s.checkRights(ctx), all.Wait())
	}
	const offer, order, pay = "GET /offers/%d", "GET /orders/%d", "POST /orders/%d/pay"
	step("1. One caller sends 50 times its limit, beside ten honest callers.", 0, func() error { return users[0].run(ctx, 50*usual.rate, offer) }, offer, order, pay)
	before := s.gateway.fallbacks.Load()
	step("2. Each call takes half a second. Payments must pass, and offers fall back.", time.Second/2, func() error { return nil }, offer, pay)
	if s.gateway.fallbacks.Load() == before {
		err = errors.Join(err, errors.New("no offer fell back during the overload"))
	}
	step("3. The certificate of server c is revoked, and that of server b is renewed.", 0, s.changeCertificates, offer, order)
	return cmp.Or(ctx.Err(), errors.Join(err, s.checkShutOut(ctx), judge(out, users)))
}

func (s *system) checkRights(ctx context.Context) error {
	for token, want := range map[string]int{"": 401, newIssuer().issue("ann", "customer"): 401, s.issuer.issue("guest", "reader"): 403} {
		if status, _, err := s.newUser("", token).ask(ctx, "POST /orders/1/pay"); status != want {
			return cmp.Or(err, fmt.Errorf("a call without its right got %d, not %d", status, want))
		}
	}
	return nil
}

// changeCertificates acts in the middle of the load. Real nodes would get new files, and run transport.WatchIdentity.
func (s *system) changeCertificates() error {
	time.Sleep(phase / 3)
	return errors.Join(s.ca.Revoke(s.services[2].identity), s.identity.Renew(must(s.ca.Identity("gateway"))), s.services[1].identity.Renew(must(s.ca.Identity("b"))))
}

// checkShutOut stops server a. All calls must then go to server b, and none to the revoked server.
func (s *system) checkShutOut(ctx context.Context) error {
	_ = s.services[0].server.Close()
	u := s.newUser("kim", s.issuer.issue("kim", "reader"))
	for range usual.burst {
		if _, text, err := u.ask(ctx, "GET /orders/1"); !strings.HasSuffix(text, "by server b") {
			return cmp.Or(err, fmt.Errorf("after the revocation the response is: %s", text))
		}
	}
	return nil
}

// judge prints the results. The first user is the flooder.
func judge(out io.Writer, users []*user) (err error) {
	fmt.Fprintf(out, "\n%-8s %8s %8s %8s %9s %10s\n", "caller", "requests", "limited", "blocked", "fallbacks", "p99")
	var honest, wronged float64
	for i, u := range users {
		fmt.Fprintf(out, "%-8s %8d %8d %8d %9d %10v\n", u.name, u.requests.Load(), u.limited.Load(), u.blocked.Load(), u.fallbacks.Load(), u.latency.Quantile(0.99).Round(100*time.Microsecond))
		if i > 0 {
			honest, wronged = honest+float64(u.requests.Load()), wronged+float64(u.blocked.Load())
		}
		if i > 0 && u.limited.Load()+u.blocked.Load() > 0 {
			err = errors.Join(err, fmt.Errorf("the honest caller %s was limited or blocked", u.name))
		}
	}
	flood, caught := float64(users[0].requests.Load()), float64(users[0].blocked.Load())
	fmt.Fprintf(out, "\nThe detector, by requests: true positive rate %.1f%%, false positive rate %.1f%%, accuracy %.1f%%\n",
		100*caught/flood, 100*wronged/honest, 100*(caught+honest-wronged)/(flood+honest))
	if caught == 0 {
		err = errors.Join(err, errors.New("the flood was not detected"))
	}
	return err
}
