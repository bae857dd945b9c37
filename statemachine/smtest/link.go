package smtest

import (
	"io"
	"net"
	"sync"
)

// link carries the connections from one node to another, and can be blocked.
type link struct {
	listener net.Listener
	to       string
	carrying sync.WaitGroup
	mu       struct {
		sync.Mutex
		isBlocked, isClosed bool
		conns               map[net.Conn]struct{}
	}
}

func newLink(to string) (*link, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	k := &link{listener: l, to: to}
	k.mu.conns = map[net.Conn]struct{}{}
	k.carrying.Go(k.accept)
	return k, nil
}

func (l *link) accept() {
	for {
		from, err := l.listener.Accept()
		if err != nil {
			return
		}
		l.carrying.Go(func() { l.carry(from) })
	}
}

// carry copies both ways until one side ends.
func (l *link) carry(from net.Conn) {
	defer l.drop(from)
	if !l.add(from) {
		return
	}
	to, err := net.Dial("tcp", l.to)
	if err != nil {
		return
	}
	defer l.drop(to)
	if !l.add(to) {
		return
	}
	var back sync.WaitGroup
	back.Go(func() {
		_, _ = io.Copy(from, to)
		_ = from.Close()
	})
	_, _ = io.Copy(to, from)
	_ = to.Close()
	back.Wait()
}

// add registers a connection, unless the link is blocked or closed.
func (l *link) add(c net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.isBlocked || l.mu.isClosed {
		return false
	}
	l.mu.conns[c] = struct{}{}
	return true
}

func (l *link) drop(c net.Conn) {
	_ = c.Close()
	l.mu.Lock()
	delete(l.mu.conns, c)
	l.mu.Unlock()
}

// setBlocked closes all connections and refuses new ones, or accepts them again.
func (l *link) setBlocked(isBlocked bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.isBlocked = isBlocked
	if isBlocked {
		for c := range l.mu.conns {
			_ = c.Close()
		}
	}
}

func (l *link) close() {
	l.setBlocked(true)
	l.mu.Lock()
	l.mu.isClosed = true
	l.mu.Unlock()
	_ = l.listener.Close()
	l.carrying.Wait()
}
