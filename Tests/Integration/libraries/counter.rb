# The counter program (see __init__.py) for the gems redis and redis-client. The first argument is the gem's name.
name, mode, *ports = ARGV
require name
$stdout.sync = true
nodes = ports.map { |port| { host: "127.0.0.1", port: Integer(port) } }
# Without this, redis-cluster-client asks only the masters for the new topology, and the only master is dead.
CLUSTER_OPTIONS = { connect_with_original_config: true }.freeze

def redis(mode, nodes)
  case mode
  when "plain" then Redis.new(**nodes.first)
  when "sentinel" then Redis.new(url: "redis://mymaster", sentinels: nodes)
  else
    return Redis.new(cluster: nodes) if Redis::VERSION.start_with?("4.")

    require "redis-clustering"
    Redis::Cluster.new(nodes: nodes, **CLUSTER_OPTIONS)
  end
end

def redis_client(mode, nodes)
  case mode
  when "plain" then RedisClient.config(**nodes.first, timeout: 5).new_client
  when "sentinel" then RedisClient.sentinel(name: "mymaster", sentinels: nodes).new_client
  else
    require "redis-cluster-client"
    RedisClient.cluster(nodes: nodes, **CLUSTER_OPTIONS).new_client
  end
end

if mode == "version"
  puts name == "redis" ? Redis::VERSION : RedisClient::VERSION
  exit
end
client = name == "redis" ? redis(mode, nodes) : redis_client(mode, nodes)
loop do
  puts name == "redis" ? client.incr("counter") : client.call("INCR", "counter")
rescue StandardError => error
  puts "error #{error.inspect}"
  sleep 0.05
end
