package tidemill

import (
	"container/list"
	"fmt"
	"sync"
)

// Further failures are only counted, so that a program that never flushes does not collect them for ever.
const maxKeptFailures = 10_000

// unobserved has the failed writes since the last Flush for which the program has not waited. Its zero value has none.
type unobserved struct {
	mu      sync.Mutex
	flushes int
	count   int
	errors  list.List // Of the first ones.
	latest  error
}

// add notes a failure, and returns the function that withdraws it.
func (u *unobserved) add(err error) (observe func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	var place *list.Element
	if u.errors.Len() < maxKeptFailures {
		place = u.errors.PushBack(err)
	}
	u.count++
	u.latest = err
	flushes := u.flushes
	return func() {
		u.mu.Lock()
		defer u.mu.Unlock()
		if u.flushes != flushes {
			return
		}
		if u.count--; place != nil {
			u.errors.Remove(place)
		}
	}
}

// take returns the first failure with the number of all, or nil, and forgets them.
func (u *unobserved) take() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	count, first := u.count, u.latest
	if front := u.errors.Front(); front != nil {
		first = front.Value.(error)
	}
	u.flushes++
	u.count, u.latest = 0, nil
	u.errors.Init()
	if count == 0 {
		return nil
	}
	return fmt.Errorf("failed writes that were not checked: %d, the first: %w", count, first)
}
