package rpc

import "unique"

// chunks holds bytes that wait for a connection. Equal chunks share their memory within the process. So a value that goes to a
// thousand slow clients is kept once. The zero value is empty.
type chunks struct {
	list  []unique.Handle[string]
	bytes int
}

// add copies bytes. It counts the chunks from the end, because responses with equal values may begin with headers of different lengths.
func (c *chunks) add(b []byte) {
	c.bytes += len(b)
	for len(b) > 0 {
		n := (len(b)-1)%maxWrite + 1
		c.list = append(c.list, unique.Make(string(b[:n])))
		b = b[n:]
	}
}

func (c *chunks) join(later chunks) {
	c.list = append(c.list, later.list...)
	c.bytes += later.bytes
}

// drain passes on the bytes in order, and releases each chunk before it is written.
func (c *chunks) drain(write func([]byte) error) error {
	buf := make([]byte, min(c.bytes, maxWrite))
	for i := range c.list {
		n := copy(buf, c.list[i].Value())
		c.list[i] = unique.Handle[string]{}
		if err := write(buf[:n]); err != nil {
			return err
		}
	}
	return nil
}
