require "active_record"
require "active_record/connection_adapters/postgresql_adapter"
require "erb"
require "yaml"

PROCESS = Integer(ENV.fetch("PROCESS"))

ActiveRecord::Base.configurations = YAML.safe_load(ERB.new(File.read("database.yml")).result)
ActiveRecord::Base.establish_connection(:production)

class ClientSample < ActiveRecord::Base
  # Rails 6.1 reads an interval as a string without this line. Later versions do not need it.
  attribute :span, :interval
end

class ClientWrite < ActiveRecord::Base
end

# Rails returns the connection to its pool after each request, and verifies it before the next.
def request
  yield
  true
rescue StandardError => e
  puts "error #{e.class}: #{e.message.inspect}"
  false
ensure
  ActiveRecord::Base.connection_pool.release_connection
end

def copy_sample
  copy = ClientSample.find(1).dup
  copy.process = PROCESS
  copy.save!
end

def write(number)
  ClientWrite.create!(process: PROCESS, number: number)
end

def write_in_transaction(number)
  ClientWrite.transaction do
    ClientSample.find(1)
    write(number)
  end
end

$stdout.sync = true
puts "ready"
$stdin.gets
sleep 0.25 until request { copy_sample }
(1..).each do |number|
  acknowledged = request { number.odd? ? write(number) : write_in_transaction(number) }
  puts "ack #{number}" if acknowledged
  sleep 0.25
end
