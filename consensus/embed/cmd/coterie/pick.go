package main

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
)

const (
	pickTime  = 2 * time.Second        // for the response of a node that another node could replace
	pickPause = 100 * time.Millisecond // between two rounds of probes, while no node is ready

	statusPath = "/v1/admin/status" // a node serves this route without a leader
)

// pick puts a ready node first, or else a running node. It sends only probes. A write would have an unknown outcome at a frozen
// node, and would wait for its whole timeout at a node that is cut off.
//
// During an election no node is ready, and a node that is cut off looks like the others. So a request that needs a leader waits
// here for the first ready node, up to three quarters of -timeout. If none comes, the result is the part of -timeout that is used up.
func (c *client) pick(needsLeader bool) (used time.Duration, _ error) {
	if c.picked || len(c.urls) == 1 {
		return 0, nil
	}
	if err := c.chooseCluster(); err != nil {
		return 0, err
	}
	c.picked = true
	if !needsLeader {
		c.awaitReady(0)
		return 0, nil
	}
	if maxWait := c.timeout * 3 / 4; c.awaitReady(maxWait) {
		return maxWait, nil
	}
	return 0, nil
}

// awaitReady reports whether the running nodes have said for the whole time that they are not ready.
func (c *client) awaitReady(maxWait time.Duration) (timedOut bool) {
	for end := time.Now().Add(maxWait); ; {
		found, unready := c.findReady()
		if found {
			return false
		}
		if unready == "" {
			break
		}
		if !time.Now().Before(end) || backoff.Sleep(c.ctx, pickPause) != nil {
			for c.urls[0] != unready {
				c.nextNode()
			}
			return true
		}
	}
	for range c.urls { // a slow cluster may need more than pickTime for the read of /readyz
		if c.answers(c.ctx, c.urls[0], min(c.probeTime(), pickTime)) {
			break
		}
		c.nextNode()
	}
	return false
}

// findReady puts the first ready node first. If there is none, it returns the first node that has said so, or "".
func (c *client) findReady() (found bool, unready string) {
	within := min(c.probeTime(), pickTime)
	for range c.urls {
		node := c.urls[0]
		switch status, text, err := c.probe(c.ctx, http.MethodGet, node+"/readyz", within); {
		case errors.Is(err, context.DeadlineExceeded): // it is frozen, lags, or does not know yet that it is cut off
		case err == nil && status < http.StatusInternalServerError:
			return true, ""
		case status == http.StatusServiceUnavailable && strings.HasPrefix(text, "embed: "):
			if unready == "" {
				unready = node
			}
		case c.answers(c.ctx, node, within): // the failure does not come from a node, so a proxy may hide only this probe
			return true, ""
		}
		c.nextNode()
	}
	return false, unready
}

func (c *client) probeTime() time.Duration { return max(c.timeout, 100*time.Millisecond) }

// answers takes each status below 500 for a response, because a proxy may hide the probes.
func (c *client) answers(ctx context.Context, node string, within time.Duration) bool {
	status, _, err := c.probe(ctx, http.MethodHead, node+"/healthz", within)
	return err == nil && status < http.StatusInternalServerError
}

// probe returns the status of a response, and the start of its body.
func (c *client) probe(ctx context.Context, method, target string, within time.Duration) (status int, text string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, target, nil)
	if err != nil {
		return http.StatusOK, "", nil //nolint:nilerr // the request itself reports the wrong URL
	}
	response, err := c.http.Do(request)
	if err != nil {
		return 0, "", err
	}
	defer func() { _ = response.Body.Close() }() // nothing is lost
	if response.StatusCode != http.StatusServiceUnavailable {
		return response.StatusCode, "", nil
	}
	start, _ := io.ReadAll(io.LimitReader(response.Body, 64)) // a broken body is not the text of a node
	return response.StatusCode, string(start), nil
}
