<?php
// Laravel's queue and its worker, with phpredis and the settings of a new Laravel application. driver.py describes the roles.

use Illuminate\Queue\Worker;
use Illuminate\Queue\WorkerOptions;

foreach (['Queue', 'Redis', 'Events', 'Bus'] as $component) {
    require_once "Illuminate/$component/autoload.php";
}

class Job
{
    public function fire($job, $data)
    {
        $connection = stream_socket_client('unix://jobs');
        fwrite($connection, $data['number'] . "\n");
        fread($connection, 1);
        $job->delete();
    }
}

class Errors implements Illuminate\Contracts\Debug\ExceptionHandler
{
    public function report(Throwable $error) { echo "Error: $error\n"; }
    public function shouldReport(Throwable $error) { return true; }
    public function render($request, Throwable $error) {}
    public function renderForConsole($output, Throwable $error) {}
}

$capsule = new Illuminate\Queue\Capsule\Manager();
$app = $capsule->getContainer();
$app->instance('redis', new Illuminate\Redis\RedisManager($app, 'phpredis', [
    'options' => ['prefix' => 'laravel_database_'],
    'default' => ['host' => '127.0.0.1', 'port' => (int) getenv('PORT')],
]));
$capsule->addConnection(['driver' => 'redis', 'connection' => 'default', 'queue' => 'default', 'retry_after' => 90]);

if ($argv[1] === 'worker') {
    $worker = new Worker($capsule->getQueueManager(), new Illuminate\Events\Dispatcher($app), new Errors(), fn () => false);
    exit($worker->daemon('default', 'default', new WorkerOptions()));
}
$queue = $capsule->getConnection();
while ($line = fgets(STDIN)) {
    if (trim($line) === 'unfinished') {
        echo $queue->size(), "\n";
    } else {
        // phpredis returns false for an error.
        $queue->push('Job', ['number' => (int) $line, 'payload' => str_repeat('x', 1000)]);
        echo $queue->getConnection()->client()->getLastError() ?? 'ok', "\n";
    }
}
