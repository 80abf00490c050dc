package interop

import (
	"archive/zip"
	"encoding/binary"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/redis/go-redis/v9"
)

// redissonScript returns the only Lua script that contains part among the string
// constants of a class in Redisson's jar. The repository therefore needs no copies of the
// scripts, and they always match the agent's version.
func redissonScript(class, part string) *redis.Script {
	text, err := scriptInJar(class, part)
	if err != nil {
		panic(err) // TestMain has already run the agent with this jar
	}
	return redis.NewScript(text)
}

func scriptInJar(class, part string) (string, error) {
	jar, err := zip.OpenReader(filepath.Join("agent", "target", "lib-"+redissonVersion, "redisson-"+redissonVersion+".jar"))
	if err != nil {
		return "", err
	}
	defer jar.Close()
	file, err := jar.Open("org/redisson/" + class + ".class")
	if err != nil {
		return "", err
	}
	defer file.Close()
	code, err := io.ReadAll(file)
	if err != nil {
		return "", err
	}
	var found []string
	for _, text := range constants(code) {
		if strings.Contains(text, "redis.call(") && strings.Contains(text, part) {
			found = append(found, text)
		}
	}
	if len(found) != 1 {
		return "", fmt.Errorf("%s has %d scripts with %q, want one", class, len(found), part)
	}
	return found[0], nil
}

// constants returns the strings in a class file's constant pool. See
// https://docs.oracle.com/javase/specs/jvms/se17/html/jvms-4.html#jvms-4.4
func constants(class []byte) (texts []string) {
	const text, long, double = 1, 5, 6
	sizes := map[byte]int{3: 4, 4: 4, long: 8, double: 8, 7: 2, 8: 2, 9: 4, 10: 4, 11: 4, 12: 4, 15: 3, 16: 2, 17: 4, 18: 4, 19: 2, 20: 2}
	count, rest := int(binary.BigEndian.Uint16(class[8:])), class[10:]
	for i := 1; i < count; i++ {
		tag := rest[0]
		rest = rest[1:]
		size := sizes[tag]
		if tag == text {
			size = 2 + int(binary.BigEndian.Uint16(rest))
			texts = append(texts, string(rest[2:size]))
		}
		if tag == long || tag == double {
			i++ // it occupies two entries
		}
		rest = rest[size:]
	}
	return texts
}
