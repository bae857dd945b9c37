package node

import "sync"

// poolIdleMax bounds the idle goroutines of a node's pool.
const poolIdleMax = 32

// pool is a worker pool that starts functions in the order of their arrival. It uses as few goroutines
// as it can without one function waiting for another, because waking a goroutine costs more than most of
// the functions. With 48 busy groups that allows 7 % more commands than a goroutine for each task.
//
// A worker that takes a function and leaves others in the queue wakes another worker, unless one is
// already waking. So one worker runs nearly all short functions, and a function that blocks does not
// hold up the others.
type pool struct {
	wake    chan struct{} // has room for a token for each idle worker
	quit    chan struct{}
	workers sync.WaitGroup

	mu struct {
		sync.Mutex
		work []func()
		next int // index in work of the next function to run
		// A worker is idle, or woken (it has not looked at the queue yet), or running a function.
		idle, woken int
	}
}

func newPool() *pool {
	return &pool{wake: make(chan struct{}, poolIdleMax), quit: make(chan struct{})}
}

// do runs f soon and returns at once. It must not be called after close.
func (c *pool) do(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.mu.work) == cap(c.mu.work) && c.mu.next > 0 { // reuse the slots of functions that were taken
		n := copy(c.mu.work, c.mu.work[c.mu.next:])
		clear(c.mu.work[n:])
		c.mu.work, c.mu.next = c.mu.work[:n], 0
	}
	c.mu.work = append(c.mu.work, f)
	c.wakeLocked()
}

// wakeLocked makes sure that a worker looks at the queue if it is not empty.
func (c *pool) wakeLocked() {
	if c.mu.woken > 0 || c.mu.next == len(c.mu.work) {
		return
	}
	c.mu.woken++
	if c.mu.idle == 0 {
		c.workers.Go(c.serve)
		return
	}
	c.mu.idle--
	c.wake <- struct{}{}
}

// serve is the loop of a worker, which starts as woken.
func (c *pool) serve() {
	c.mu.Lock()
	for {
		c.mu.woken--
		for c.mu.next < len(c.mu.work) {
			work := c.mu.work[c.mu.next]
			c.mu.work[c.mu.next] = nil
			c.mu.next++
			c.wakeLocked()
			c.mu.Unlock()
			work()
			c.mu.Lock()
		}
		c.mu.work, c.mu.next = c.mu.work[:0], 0
		if c.mu.idle == poolIdleMax {
			c.mu.Unlock()
			return
		}
		c.mu.idle++
		c.mu.Unlock()
		select {
		case <-c.wake:
		case <-c.quit:
			return
		}
		c.mu.Lock()
	}
}

// close ends the idle workers and waits for the busy ones.
func (c *pool) close() {
	close(c.quit)
	c.workers.Wait()
}
