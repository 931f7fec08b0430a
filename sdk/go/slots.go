package tidemill

import (
	"container/list"
	"sync"
)

// slots limits how many handlers of a worker run at once. Prefetched messages get their turns in the order in which they joined.
type slots struct {
	mu      sync.Mutex
	free    int
	waiting list.List // Of *slot.
}

type slot struct {
	granted chan struct{} // Closed when the handler may start.
	place   *list.Element // Nil once it is granted.
}

// join takes a place in the line without waiting. The caller must call leave.
func (s *slots) join() *slot {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.free > 0 {
		s.free--
		return &slot{granted: alreadyDone}
	}
	own := &slot{granted: make(chan struct{})}
	own.place = s.waiting.PushBack(own)
	return own
}

// leave gives up the place in the line, or passes the handler on.
func (s *slots) leave(own *slot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case own.place != nil:
		s.waiting.Remove(own.place)
	case s.waiting.Len() == 0:
		s.free++
	default:
		next := s.waiting.Remove(s.waiting.Front()).(*slot)
		next.place = nil
		close(next.granted)
	}
}
