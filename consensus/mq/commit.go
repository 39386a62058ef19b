package mq

import "fmt"

// Command returns the batch as a command of a Store, for callers without a Client. The error is ErrInvalid.
func (b Batch) Command() ([]byte, error) {
	if err := b.Validate(); err != nil {
		return nil, err
	}
	command := (&request{verb: verbCommit, batch: b}).encode()
	return command, checkCommandSize(command)
}

// ReadReceipt decodes the response of a Store to a [Batch.Command]. If the Store has rejected the batch, it returns that error.
func ReadReceipt(response []byte) (receipt Receipt, err error) {
	err = readResponse(response, func(in *codec) { in.receipt(&receipt) })
	return receipt, err
}

func (s *state) commit(r *request, c *codec, agree func() bool) error {
	defer s.plan.reset()
	receipt, err := s.planBatch(r)
	if err != nil {
		return err
	}
	if agree != nil && !agree() {
		c.receipt(new(Receipt))
		return nil
	}
	b := &r.batch
	s.endDeliveries(b)
	s.publish(b.Publish, receipt.Published)
	for _, claim := range b.Positions {
		s.resources[claim.Group].(*group).move(claim)
	}
	if g, ok := s.resources[b.Heartbeat.Group].(*group); ok {
		receipt.Claims = g.heartbeat(b.Heartbeat)
	}
	c.receipt(&receipt)
	return nil
}

func (s *state) checkTokens(b *Batch) error {
	for _, d := range b.deliveries {
		q, err := lookup[*queue](s, d.Queue)
		if err != nil {
			return err
		}
		if q.tokens.get(rank{major: d.Token}) == 0 {
			return fmt.Errorf("%w: delivery %d of queue %q was settled, or its AckWait has passed", ErrStale, d.Token, d.Queue)
		}
	}
	for _, claim := range b.Positions {
		if err := s.checkClaim(claim); err != nil {
			return err
		}
	}
	if b.Heartbeat.Group != "" {
		return s.checkHeartbeat(b.Heartbeat)
	}
	return nil
}

// inFlight returns the message of a delivery that has passed checkTokens.
func (s *state) inFlight(d *Delivery) (q *queue, id uint64) {
	q = s.resources[d.Queue].(*queue)
	return q, q.tokens.get(rank{major: d.Token})
}

func (s *state) endDeliveries(b *Batch) {
	each := func(deliveries []Delivery, change func(q *queue, id uint64)) {
		for i := range deliveries {
			change(s.inFlight(&deliveries[i]))
		}
	}
	each(b.Ack, (*queue).acknowledge)
	each(b.Release, (*queue).release)
	each(b.Extend, (*queue).extend)
	for i := range b.Retry {
		q, id := s.inFlight(&b.Retry[i].Delivery)
		q.retry(id, &b.Retry[i])
	}
}

// publish executes the plan.
func (s *state) publish(messages []Message, results []Published) {
	for _, planned := range s.plan.copies {
		m, result := &messages[planned.index], &results[planned.index]
		switch target := planned.target.(type) {
		case *queue:
			target.stage = s.plan.stageAfter(target)
			target.accept(planned.content, m.Delay, m.TTL, progress{})
		case *eventLog:
			if partition, position := target.append(m.Key, planned.content); result.Position == 0 {
				result.Partition, result.Position = partition, position
			}
		}
	}
	for i := range messages { // The order of the map would differ between replicas.
		if p, ok := s.plan.producers[messages[i].Producer]; ok {
			s.recordProducer(p)
			delete(s.plan.producers, p.name)
		}
	}
}
