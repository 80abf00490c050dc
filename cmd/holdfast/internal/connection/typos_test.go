package connection

import (
	"strings"
	"testing"
)

// Dial does not connect.
func TestURLsThatWouldMeanLocalhostAreRefused(t *testing.T) {
	for _, url := range []string{
		"redis:://prod:7000/3", "rediss:://prod", "redis:x://prod", "redis:://prod?master_name=m", "prod:7000?client_name=a://b",
		"me:a://b@prod", "redis://", "redis:///3", "redis://:7000", ":7000", "redis://me:pw@", "redis://me:pw@:7000/3",
		"redis://prod@", "redis://?addr=prod:7000", "?master_name=m", "redis://#prod", "redis://[]:7000", "redis://0",
		":7000,b:7000", "a:7000,:7000",
	} {
		for _, cluster := range []bool{false, true} {
			if rdb, err := Dial(url, cluster); err == nil {
				t.Errorf("%q: got a client, want an error", url)
				_ = rdb.Close()
			}
		}
	}
}

// Each URL must be refused, because the error of a connection would quote a host, a path
// or a master's name.
func TestAMistypedURLShowsNoPartOfItsPassword(t *testing.T) {
	for _, url := range []string{
		"redis://a?master_name=m&password=s3c@r3t", "redis://a?master_name=m&pasword=s3c@r3t",
		"redis://a?master_name=m&password=s3c&r3t", "redis://a?master_name=m&password=s3c&db=r3t",
		"redis://a?master_name=m&sentinel_password=s3c@r3t/1", "redis://a?master_name=m&password:s3cr3t",
		"redis://a?master_name=m?password=s3cr3t", "redis://a?master_name=m,password=s3cr3t",
		"redis://a?addr=b:1,password=s3cr3t", "redis://a?addr=me:s3cr3t", "redis://a?dial_timeout=1s,password=s3cr3t",
		"redis://a/0&password=s3cr3t", "redis://a:1&password=s3c@r3t", "redis://a:1/s3cr3t", "/run/redis.sock&password=s3cr3t",
		"a:1,password=s3c@r3t,ssl=True", "a:1,Password=s3c:r3t", "a:1 -a s3cr3t", "a s3cr3t",
		"redis://me:s3cr3t:a:1", "redis://me:s3cr3t.a:1", "redis://:s3cr3t#a:1", "redis://me:s3c/r3t", "redis://me:s3c,r3t:1",
		"me:s3c://r3t@a", "redis:://:s3cr3t@a", "redis://:31337", "redis://me:3133700",
	} {
		rdb, err := Dial(url, false)
		if err == nil {
			t.Errorf("%q: got a client, want an error", url)
			_ = rdb.Close()
			continue
		}
		for _, part := range []string{"s3c", "r3t", "31337"} {
			if strings.Contains(err.Error(), part) {
				t.Errorf("%q: got %q, want no part of the password", url, err)
			}
		}
	}
}

func TestUnusualHostsAndPasswordsAreAccepted(t *testing.T) {
	for _, url := range []string{
		"redis_1.internal.:7000", "[fe80::1%25eth0]:7000", "[::1]", "fd00::1:7000", "bücher.example", "a:1,[::1]:2", "0.0.0.0:7000",
		"redis://:a=b&c=@a", "redis://:mypassword=@a", "redis://:p@ss@a", "unix://me:pw@/run/a=b/redis.sock",
		"a?password=x%40y%26z&master_name=m", "a?master_name=m&password=password=",
	} {
		rdb, err := Dial(url, false)
		if err != nil {
			t.Errorf("%q: %v", url, err)
			continue
		}
		_ = rdb.Close()
	}
}
