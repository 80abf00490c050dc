package holding

// OwnerOf returns the owner of h, for package holdfasttest.
func OwnerOf(h *Hold) *Owner { return h.owner }
