// Package linked implements an intrusive doubly linked list. Unlike container/list, it
// does not allocate, because each item contains its own links.
package linked

// A List is a sequence of items. The zero value is empty. Items do not point to their
// list, so it can be a map value. It is not safe for concurrent use.
type List[T any] struct{ front, back *Node[T] }

// A Node is the field of an item that links it into one list.
type Node[T any] struct {
	prev, next *Node[T]
	item       *T
}

// Front returns the first item, or nil.
func (l List[T]) Front() *T { return l.front.itemOrNil() }

// Back returns the last item, or nil.
func (l List[T]) Back() *T { return l.back.itemOrNil() }

// PushBack appends item. n is its node, which must not be in a list.
func (l *List[T]) PushBack(item *T, n *Node[T]) {
	n.item, n.prev = item, l.back
	if l.back == nil {
		l.front = n
	} else {
		l.back.next = n
	}
	l.back = n
}

// Remove removes n, which must be in l. It clears n, so that a removed item does not keep
// others alive. A loop that removes items must therefore call Next first.
func (l *List[T]) Remove(n *Node[T]) {
	if n.prev == nil {
		l.front = n.next
	} else {
		n.prev.next = n.next
	}
	if n.next == nil {
		l.back = n.prev
	} else {
		n.next.prev = n.prev
	}
	*n = Node[T]{}
}

// MoveAfter moves n behind mark, or to the front if mark is nil. Both must be in l.
func (l *List[T]) MoveAfter(n, mark *Node[T]) {
	if n == mark {
		return
	}
	item := n.item
	l.Remove(n)
	n.item, n.prev = item, mark
	if mark == nil {
		n.next, l.front = l.front, n
	} else {
		n.next, mark.next = mark.next, n
	}
	if n.next == nil {
		l.back = n
	} else {
		n.next.prev = n
	}
}

// Next returns the item after n, or nil if n is last or in no list.
func (n *Node[T]) Next() *T { return n.next.itemOrNil() }

// Prev returns the item before n, or nil if n is first or in no list.
func (n *Node[T]) Prev() *T { return n.prev.itemOrNil() }

func (n *Node[T]) itemOrNil() *T {
	if n == nil {
		return nil
	}
	return n.item
}
