package pubsub

// Reconnect replaces all connections. It is for a client that has moved to a new master.
// go-redis leaves pub/sub connections on the old one, which keeps replying to PING but
// receives no more notifications.
func (m *Manager) Reconnect() {
	m.mu.Lock()
	defer m.unlock()
	for _, s := range m.sessions {
		s.end(nil)
	}
}
