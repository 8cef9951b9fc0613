// Started by go_redis.py with the ports of the nodes. Both clients write to the leader, which is killed.
package main

import (
	"fmt"
	"log"
	"os"
	"time"

	redis "gopkg.in/redis.v5"
)

// Adds a hundred numbers to a set, each until it is acknowledged, and checks that none so far is lost.
func write(name string, client redis.Cmdable, first int64) {
	begun := time.Now()
	for number := first; number < first+100; {
		if err := client.SAdd(name, number).Err(); err == nil {
			number++
		} else if time.Since(begun) > 30*time.Second {
			log.Fatalf("%s: %v", name, err)
		} else {
			time.Sleep(10 * time.Millisecond)
		}
	}
	if count, err := client.SCard(name).Result(); count != first+100 {
		log.Fatalf("%s: %d numbers, not %d (%v)", name, count, first+100, err)
	}
}

func main() {
	var addresses []string
	for _, port := range os.Args[1:] {
		addresses = append(addresses, "127.0.0.1:"+port)
	}
	sentinel := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "mymaster", SentinelAddrs: addresses})
	cluster := redis.NewClusterClient(&redis.ClusterOptions{Addrs: addresses})
	write("sentinel", sentinel, 0)
	write("cluster", cluster, 0)
	fmt.Println("failover")
	fmt.Scanln(new(string))
	write("sentinel", sentinel, 100)
	write("cluster", cluster, 100)
	fmt.Println("go-redis 5: the clients for Sentinel and Cluster went on")
}
