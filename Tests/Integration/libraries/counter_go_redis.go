// The counter program (see __init__.py) for go-redis 5, the newest release that Debian has.
package main

import (
	"fmt"
	"os"
	"time"

	redis "gopkg.in/redis.v5"
)

func main() {
	var addresses []string
	for _, port := range os.Args[2:] {
		addresses = append(addresses, "127.0.0.1:"+port)
	}
	var client redis.Cmdable
	switch os.Args[1] {
	case "version":
		fmt.Println("5")
		return
	case "sentinel":
		client = redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "mymaster", SentinelAddrs: addresses})
	case "cluster":
		client = redis.NewClusterClient(&redis.ClusterOptions{Addrs: addresses})
	default:
		client = redis.NewClient(&redis.Options{Addr: addresses[0]})
	}
	for {
		if value, err := client.Incr("counter").Result(); err == nil {
			fmt.Println(value)
		} else {
			fmt.Println("error", err)
			time.Sleep(50 * time.Millisecond)
		}
	}
}
