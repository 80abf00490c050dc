package group

import (
	"errors"
	"log/slog"
	"slices"

	"github.com/holdfast-go/holdfast/internal/callsite"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/tracing"
)

// This file logs losses. Only a hold that the application has received is logged as lost.
// Its members, including quorum holds, are not.

// markReturned records that the application receives the hold, which it acquired at site.
func (h *Hold) markReturned(site callsite.Site) {
	h.mu.Lock()
	h.site, h.returned = site, true
	cause := h.life.Err
	h.mu.Unlock()
	if cause != nil && !h.LeftToExpire() {
		h.logLoss(cause)
	}
}

// logLoss logs the end of the hold if it is a loss, at most once. cause names the member.
func (h *Hold) logLoss(cause error) {
	if !errors.Is(cause, locking.ErrLost) {
		return
	}
	h.mu.Lock()
	due := h.returned && !h.lossLogged
	h.lossLogged = h.returned
	h.mu.Unlock()
	if due {
		h.life.Loss.Log(h.firstBackend(), h.Name(), h.owner, h.site.String(), slog.Any("error", cause))
	}
}

// logMemberLoss logs that a quorum hold continues without m. It ignores the hold's own time
// limits, which the remaining members are about to reach too.
func (h *Hold) logMemberLoss(m holding.MemberHold, cause error, remaining int) {
	locks, loss := h.group.Locks, holding.LossOf(cause)
	i := slices.IndexFunc(locks, func(l *engine.Lock) bool { return l.Owns(m) })
	if i < 0 || loss == nil || loss.Reason == tracing.LossLeaseExpired || loss.Reason == tracing.LossMaxHold {
		return
	}
	b := engine.EngineOf(locks[i]).Backend
	b.LogMemberLost("lock", h.Name(), "server", b.Server.Label(i),
		"remaining", remaining, "required", h.required, "reason", string(loss.Reason), "detail", loss.Detail)
}
