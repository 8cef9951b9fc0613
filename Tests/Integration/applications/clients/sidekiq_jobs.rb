# The job of sidekiq_jobs.py. As a program, it enqueues one job for each of its arguments.
require "sidekiq"

Redis.silence_deprecations = true if defined?(Redis)

class RecordJob
  include Sidekiq::Worker

  def perform(id)
    sleep 0.02
    Sidekiq.redis { |redis| redis.rpush("done", id) }
  end
end

if $PROGRAM_NAME == __FILE__
  ARGV.zip(%w[critical default low].cycle) { |id, queue| RecordJob.set(queue: queue).perform_async(id) }
end
