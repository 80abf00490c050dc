package lockstatus

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/google/uuid"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
)

// A Client identifies a client. Only ID and Redisson are known for a client that has
// not published its client info.
type Client struct {
	ID       string `json:"id"`
	Redisson bool   `json:"redisson,omitempty"`
	Name     string `json:"name,omitempty"`
	Host     string `json:"host,omitempty"`
	PID      int    `json:"pid,omitempty"`
	Program  string `json:"program,omitempty"`
	Version  string `json:"version,omitempty"`
}

// newClientInfo recognizes a Redisson client by its ID, which is a version-4 UUID.
func newClientInfo(id string, c inspect.Client) Client {
	parsed, err := uuid.Parse(id)
	return Client{id, err == nil && parsed.Version() == 4, c.Name, c.Host, c.PID, c.Program, c.Version}
}

// String returns a short description that is safe to print in a terminal.
func (c Client) String() string {
	switch {
	case c.Host != "":
		return fmt.Sprintf("%s %s/%d", inspect.Brief(cmp.Or(c.Name, c.Program)), inspect.Brief(c.Host), c.PID)
	case c.Redisson:
		return "Redisson " + inspect.Brief(c.ID)
	}
	return inspect.Brief(c.ID)
}

// RunClientPrefix precedes the command's name in the client info of run.
const RunClientPrefix = "holdfast run "

// usefulSite returns a call site of this client, or "" for "holdfast run". Its sites are
// lines of the CLI, and its name already identifies the job.
func (c Client) usefulSite(site string) string {
	if strings.HasPrefix(c.Name, RunClientPrefix) {
		return ""
	}
	return site
}

// describe returns a full description of the client that owner belongs to.
func (c Client) describe(owner string) string {
	if _, thread, ok := strings.Cut(owner, ":"); c.Redisson && ok {
		return fmt.Sprintf("Redisson client %s, thread %s", inspect.Brief(c.ID), inspect.Brief(thread))
	}
	if c.Host == "" {
		return c.String()
	}
	program := c.Program
	if c.Version != "" && c.Version != "(devel)" {
		program += " " + c.Version
	}
	return fmt.Sprintf("%s on %s, pid %d (%s)",
		inspect.Brief(cmp.Or(c.Name, c.Program)), inspect.Brief(c.Host), c.PID, inspect.Brief(program))
}
