<?php
// The counter program (see __init__.py) for phpredis and Predis. The first argument is the library's name.
[, $name, $mode] = $argv;
$ports = array_map('intval', array_slice($argv, 3));

function phpredis(string $mode, array $ports): object
{
    if ($mode === 'cluster') {
        return new RedisCluster(null, array_map(fn (int $port) => "127.0.0.1:$port", $ports));
    }
    $address = $mode === 'sentinel' ? master($ports) : ['127.0.0.1', $ports[0]];
    $client = new Redis();
    $client->connect($address[0], (int) $address[1]);
    return $client;
}

// phpredis can query a Sentinel, but leaves it to the application to connect to the master.
function master(array $ports): array
{
    foreach ($ports as $port) {
        try {
            $sentinel = version_compare(phpversion('redis'), '6', '<')
                ? new RedisSentinel('127.0.0.1', $port) : new RedisSentinel(['host' => '127.0.0.1', 'port' => $port]);
            return $sentinel->getMasterAddrByName('mymaster');
        } catch (RedisException) {
            continue;
        }
    }
    throw new RedisException('no Sentinel answers');
}

function predis(string $mode, array $ports): object
{
    $nodes = array_map(fn (int $port) => "tcp://127.0.0.1:$port", $ports);
    return match ($mode) {
        'plain' => new Predis\Client($nodes[0]),
        'sentinel' => new Predis\Client($nodes, ['replication' => 'sentinel', 'service' => 'mymaster']),
        'cluster' => new Predis\Client($nodes, ['cluster' => 'redis']),
    };
}

if ($name === 'predis') {
    require 'Predis/autoload.php';
}
if ($mode === 'version') {
    echo $name === 'predis' ? Predis\Client::VERSION : (new ReflectionExtension('redis'))->getVersion(), "\n";
    exit;
}
$client = null;
while (true) {
    try {
        $client ??= $name($mode, $ports);
        echo $client->incr('counter'), "\n";
    } catch (Exception $error) {
        echo 'error ', $error->getMessage(), "\n";
        // phpredis looks up the master only when a client is created, which a PHP application does for each request.
        if ($name === 'phpredis') {
            $client = null;
        }
        usleep(50000);
    }
}
