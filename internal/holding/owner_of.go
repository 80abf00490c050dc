package holding

// OwnerOf returns the owner of h. It is not a method, because applications receive h.
func OwnerOf(h *Hold) *Owner { return h.owner }
