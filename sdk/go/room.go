package tidemill

import (
	"container/list"
	"context"
	"sync"
)

const (
	maxBufferedBytes = 32 << 20
	// A topic or queue that holds less than reserveBytes may exceed maxBufferedBytes, so that a full one does not stop the others.
	reserveBytes        = 1 << 20
	maxBytesWithReserve = 64 << 20
)

// room limits the bytes that all lanes hold. Its zero value is empty.
type room struct {
	mu      sync.Mutex
	total   int64
	held    map[destination]int64      // By topic or queue.
	waiting map[destination]*list.List // Of *claim, by topic or queue. No list is empty.
}

type claim struct {
	size    int64
	granted chan struct{}
}

// acquire waits until size bytes fit, in turn with the earlier calls for the same topic or queue.
func (r *room) acquire(ctx context.Context, to destination, size int64) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	to = to.whole()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.held == nil {
		r.held, r.waiting = map[destination]int64{}, map[destination]*list.List{}
	}
	if r.waiting[to] == nil {
		if r.take(to, size) {
			return nil
		}
		r.waiting[to] = list.New()
	}
	own := &claim{size, make(chan struct{})}
	place := r.waiting[to].PushBack(own)
	r.mu.Unlock()
	select {
	case <-own.granted:
	case <-ctx.Done():
	}
	r.mu.Lock()
	select {
	case <-own.granted:
		return nil
	default:
		r.waiting[to].Remove(place)
		r.grant(to)
		return ctx.Err()
	}
}

func (r *room) release(to destination, size int64) {
	to = to.whole()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.total -= size
	if r.held[to] -= size; r.held[to] == 0 {
		delete(r.held, to)
	}
	for other := range r.waiting {
		r.grant(other)
	}
}

// grant admits the first claims of a topic or queue, as far as they fit.
func (r *room) grant(to destination) {
	for claims := r.waiting[to]; claims.Len() > 0; claims.Remove(claims.Front()) {
		first := claims.Front().Value.(*claim)
		if !r.take(to, first.size) {
			return
		}
		close(first.granted)
	}
	delete(r.waiting, to)
}

func (r *room) take(to destination, size int64) bool {
	total := r.total + size
	if total > maxBufferedBytes && (r.held[to] >= reserveBytes || total > maxBytesWithReserve) {
		return false
	}
	r.total = total
	r.held[to] += size
	return true
}
