package redistest

import "github.com/redis/go-redis/v9/auth"

// A Token is a StreamingCredentialsProvider whose credentials never change.
type Token struct{ User, Password string }

// Subscribe implements auth.StreamingCredentialsProvider.
func (t Token) Subscribe(auth.CredentialsListener) (auth.Credentials, auth.UnsubscribeFunc, error) {
	return auth.NewBasicCredentials(t.User, t.Password), func() error { return nil }, nil
}
