// The relay program (see __init__.py) for go-redis 5, the newest release that Debian has.
package main

import (
	"bufio"
	"fmt"
	"os"
	"strings"
	"time"

	redis "gopkg.in/redis.v5"
)

func main() {
	var addresses []string
	for _, port := range os.Args[2:] {
		addresses = append(addresses, "127.0.0.1:"+port)
	}
	var client interface{ Process(redis.Cmder) error }
	switch os.Args[1] {
	case "version":
		fmt.Println("5")
		return
	case "cluster":
		client = redis.NewClusterClient(&redis.ClusterOptions{Addrs: addresses, ReadTimeout: time.Minute})
	default:
		client = redis.NewClient(&redis.Options{Addr: addresses[0], ReadTimeout: time.Minute})
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var words []interface{}
		for _, word := range strings.Fields(lines.Text()) {
			words = append(words, word)
		}
		words[0] = strings.ToLower(words[0].(string))
		command := redis.NewCmd(words...)
		if err := client.Process(command); err != nil {
			fmt.Println("error", err)
		} else if list, isList := command.Val().([]interface{}); isList {
			fmt.Println(list[len(list)-1])
		} else {
			fmt.Println(command.Val())
		}
	}
}
