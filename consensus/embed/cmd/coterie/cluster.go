package main

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
)

// headerCluster names the cluster of a node in its response to /healthz, and the meant cluster in a request.
const headerCluster = "Coterie-Cluster"

// chooseCluster takes the cluster at most of the URLs that respond, and drops the URLs of other clusters. A node that does not
// respond in time checks the cluster in each request. Nodes of release 7 name no cluster, and pass unchecked.
func (c *client) chooseCluster() error {
	found := c.findClusters()
	votes := map[string]int{}
	for _, cluster := range found {
		votes[cluster]++
	}
	var all []string
	for _, node := range c.urls {
		if cluster := found[node]; cluster != "" {
			all = append(all, node+" is in "+cluster)
			if c.cluster == "" || votes[cluster] > votes[c.cluster] {
				c.cluster = cluster
			}
		}
	}
	foreign := func(node string) bool { return found[node] != "" && found[node] != c.cluster }
	for _, node := range c.urls {
		if !foreign(node) {
			continue
		}
		if votes[found[node]] == votes[c.cluster] {
			return fmt.Errorf("-url leads to several clusters, and none has the most nodes: %s; correct -url", strings.Join(all, ", "))
		}
		_, _ = fmt.Fprintf(c.log, "coterie: skipping %s, which belongs to another cluster than most nodes; correct -url\n", node)
	}
	c.urls = slices.DeleteFunc(c.urls, foreign)
	return nil
}

// findClusters returns the clusters of the URLs that name one. It waits only until one cluster has more than half of the URLs.
func (c *client) findClusters() map[string]string {
	ctx, cancel := context.WithTimeout(c.ctx, min(c.probeTime(), pickTime))
	defer cancel()
	found, votes := map[string]string{}, map[string]int{}
	var mu sync.Mutex
	var probes sync.WaitGroup
	for _, node := range c.urls {
		probes.Go(func() {
			cluster := c.clusterOf(ctx, node)
			mu.Lock()
			defer mu.Unlock()
			if cluster == "" {
				return
			}
			found[node] = cluster
			if votes[cluster]++; votes[cluster] > len(c.urls)/2 {
				cancel()
			}
		})
	}
	probes.Wait()
	return found
}

func (c *client) clusterOf(ctx context.Context, node string) string {
	request, err := http.NewRequestWithContext(ctx, http.MethodHead, node+"/healthz", nil)
	if err != nil {
		return "" // the request itself reports the wrong URL
	}
	response, err := c.http.Do(request)
	if err != nil {
		return ""
	}
	_ = response.Body.Close() // it is empty
	return response.Header.Get(headerCluster)
}
