package mutations

import (
	"maps"
	"testing"
	"testing/fstest"
)

func TestAnEditFindsItsTextInAnyFile(t *testing.T) {
	original, err := readSource(fstest.MapFS{
		"internal/moved/owner.go":      {Data: []byte("renew()\ntwice twice\n")},
		"internal/moved/owner_test.go": {Data: []byte("renew()\n")},
		"tests/soak/worker.go":         {Data: []byte("renew()\n")},
		".worktree/owner.go":           {Data: []byte("renew()\n")},
		"README.md":                    {Data: []byte("renew()\n")},
		"rlock/acquire.lua":            {Data: []byte("EXISTS\n")},
		"fairlock/acquire.lua":         {Data: []byte("EXISTS\n")},
	})
	if err != nil {
		t.Fatal(err)
	}
	for name, row := range map[string]struct {
		edits   []Edit
		want    source
		wantErr string
	}{
		"without a path": {
			edits: []Edit{edit("renew()", "skip()")},
			want:  source{"internal/moved/owner.go": "skip()\ntwice twice\n"}},
		"two edits of one file": {
			edits: []Edit{edit("renew()", "skip()"), edit("twice twice", "once")},
			want:  source{"internal/moved/owner.go": "skip()\nonce\n"}},
		"a path selects whole elements": {
			edits: []Edit{edit("EXISTS", "DEL").in("rlock/acquire.lua")},
			want:  source{"rlock/acquire.lua": "DEL\n"}},
		"a text in two files": {
			edits:   []Edit{edit("EXISTS", "DEL").in("acquire.lua")},
			wantErr: `got 2 occurrences of "EXISTS", want 1: fairlock/acquire.lua, rlock/acquire.lua`},
		"a text twice in one file": {
			edits:   []Edit{edit("twice", "")},
			wantErr: `got 2 occurrences of "twice", want 1: internal/moved/owner.go, internal/moved/owner.go`},
		"a missing text": {
			edits:   []Edit{edit("release()", "")},
			wantErr: `got 0 occurrences of "release()", want 1`},
		"a text outside the path": {
			edits:   []Edit{edit("renew()", "").in("acquire.lua")},
			wantErr: `got 0 occurrences of "renew()" in acquire.lua, want 1`},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := original.mutate(Mutation{Name: "bug", Edits: row.edits})
			if row.wantErr != "" {
				if want := `mutation "bug": ` + row.wantErr; err == nil || err.Error() != want {
					t.Errorf("got the error %v, want %s", err, want)
				}
			} else if err != nil || !maps.Equal(got, row.want) {
				t.Errorf("got %q and the error %v, want %q", got, err, row.want)
			}
		})
	}
}
