package linked

import (
	"math/rand/v2"
	"slices"
	"testing"
)

type item struct{ node Node[item] }

func TestAListKeepsTheOrderOfItsItems(t *testing.T) {
	var (
		l     List[item]
		items [5]item
		want  []*item
	)
	random := rand.New(rand.NewPCG(1, 1))
	for range 1000 {
		it := &items[random.IntN(len(items))]
		if i := slices.Index(want, it); i < 0 {
			l.PushBack(it, &it.node)
			want = append(want, it)
		} else {
			l.Remove(&it.node)
			want = slices.Delete(want, i, i+1)
			if it.node.Next() != nil || it.node.Prev() != nil {
				t.Fatal("got a removed item with neighbors, want none")
			}
		}
		var forward, backward []*item
		for it := l.Front(); it != nil; it = it.node.Next() {
			forward = append(forward, it)
		}
		for it := l.Back(); it != nil; it = it.node.Prev() {
			backward = slices.Insert(backward, 0, it)
		}
		if !slices.Equal(forward, want) || !slices.Equal(backward, want) {
			t.Fatalf("got %v from the front and %v from the back, want %v", forward, backward, want)
		}
	}
}

func TestAListDoesNotAllocate(t *testing.T) {
	it := new(item)
	if got := testing.AllocsPerRun(100, func() {
		var l List[item]
		l.PushBack(it, &it.node)
		l.Remove(&it.node)
	}); got != 0 {
		t.Errorf("got %v allocations, want 0", got)
	}
}
