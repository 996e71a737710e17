// Assembles a node: opens the data directory, listens, joins the cluster, and spawns and connects
// the actors. Shutdown happens in reverse order.
//
//   main thread     starts everything, then waits for a signal or runs the shell (--repl)
//   I/O loop        transport; router, Raft, node-state, cache and lease actors
//   WAL loop        WAL actor
//   CAF scheduler   planner, VM and REPL actors
//   workers         the VM supervisor, the HTTP servers and all other blocking work
#include "apps/node/node.hpp"

#include <fmt/format.h>
#include <signal.h>
#include <spdlog/spdlog.h>
#include <sys/prctl.h>
#include <unistd.h>
#include <caf/actor_registry.hpp>
#include <caf/actor_system.hpp>
#include <caf/actor_system_config.hpp>
#include <caf/send.hpp>

#include <array>
#include <deque>
#include <filesystem>
#include <nlohmann/json.hpp>
#include <thread>

#include "actors/cache/cache.hpp"
#include "actors/host/enrollment.hpp"
#include "actors/host/images.hpp"
#include "actors/host/lease.hpp"
#include "actors/host/vm.hpp"
#include "actors/hosted.hpp"
#include "actors/node_state/node_state.hpp"
#include "actors/node_state/planner.hpp"
#include "actors/raft/raft.hpp"
#include "actors/raft/wal.hpp"
#include "actors/repl/repl.hpp"
#include "actors/routing/bridge.hpp"
#include "actors/routing/router.hpp"
#include "actors/watchdog.hpp"
#include "apps/node/core_config.hpp"
#include "apps/node/drive_protection.hpp"
#include "apps/node/duplicate_check.hpp"
#include "apps/node/member_search.hpp"
#include "apps/node/node_addresses.hpp"
#include "apps/node/node_backups.hpp"
#include "apps/node/node_disk.hpp"
#include "apps/node/node_http.hpp"
#include "apps/node/node_images.hpp"
#include "apps/node/node_metrics.hpp"
#include "apps/node/node_network.hpp"
#include "apps/node/node_process.hpp"
#include "apps/node/node_ready.hpp"
#include "apps/node/node_registration.hpp"
#include "apps/node/node_stop.hpp"
#include "apps/node/node_tls.hpp"
#include "apps/node/node_vms.hpp"
#include "apps/node/replacement_check.hpp"
#include "apps/node/system_config.hpp"
#include "apps/version.hpp"
#include "messages/byte_limits.hpp"
#include "messages/check.hpp"
#include "messages/schema/cluster.pb.h"
#include "metrics/exposer.hpp"
#include "runtime/base/faults/fault.hpp"
#include "runtime/base/os/descriptors.hpp"
#include "runtime/base/os/heap.hpp"
#include "runtime/base/os/log.hpp"
#include "runtime/base/os/service_manager.hpp"
#include "runtime/base/os/stop_signals.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/cli/shell/shell.hpp"
#include "runtime/disks/io/receiver.hpp"
#include "runtime/guard/process/cgroup.hpp"
#include "runtime/net/io/loop.hpp"
#include "runtime/net/transport/transport.hpp"
#include "runtime/state/rules/cluster/recovery.hpp"
#include "runtime/vm/host/host.hpp"
#include "runtime/vm/migration/memory_channel.hpp"

namespace blixard::apps {
namespace {

using namespace std::chrono_literals;
constexpr std::uint64_t ms_ns = 1'000'000;
constexpr std::uint64_t s_ns = 1000 * ms_ns;
constexpr std::uint64_t hung_after_ns = 10 * s_ns;

/// Prints one JSON line with its keys in the documented order. Invalid UTF-8, as in a path, is
/// replaced.
void print_event(const nlohmann::ordered_json& event) {
  const auto line =
      event.dump(-1, ' ', false, nlohmann::ordered_json::error_handler_t::replace) + "\n";
  // A single write, so that lines from different threads never interleave.
  (void)!::write(STDOUT_FILENO, line.data(), line.size());
}

/// Exits immediately after a fatal error. Everything that was acknowledged is already durable.
[[noreturn]] void fatal(int code, const std::string& why) {
  spdlog::critical("{}", why);
  print_event({{"event", "fatal"}, {"code", code}, {"error", why}});
  const bool is_removed = code == static_cast<int>(exit_code::removed);
  if (is_removed) leave_network();
  // This data directory will never get another lease, so its VMs would stay frozen forever.
  if (is_removed || code == static_cast<int>(exit_code::foreign_data)) abandon_vms();
  flush_log();
  _exit(code);
}

class node {
 public:
  node(const node_config& config, stop_signals& signals, network_space space)
      : config_(config), signals_(signals), space_(std::move(space)) {}

  int run();

 private:
  start_result<void> load_certificates();
  start_result<void> open();
  start_result<void> open_lease();
  start_result<void> join_if_needed();
  start_result<void> start_vms();
  start_result<void> start_metrics();
  start_result<void> listen_for_http();
  void spawn();
  void await_former_members() const;
  void start_timers();
  void start_heartbeats();
  void report_ready();
  int wait_for_stop();
  void stop();
  [[nodiscard]] metrics::readiness liveness() const;

  const node_config& config_;
  stop_signals& signals_;
  const network_space space_;
  tls_ptr tls_;  // null without TLS
  node_disk disk_;
  std::string advertise_;
  net::address bound_;
  std::chrono::steady_clock::time_point listening_since_;
  const std::uint64_t descriptors_ = descriptor_limit();  // before the node raises it

  // Members are destroyed in reverse order, so everything that the actors refer to comes first.
  metrics::registry registry_{version};
  std::unique_ptr<status_page> status_page_;
  actors::shared_info info_;
  actors::links links_;
  routing::buffer_pool pool_;
  std::unique_ptr<routing::inbound_budget> inbound_;
  http_ptr http_;  // null if HTTP is off
  std::unique_ptr<net::loop> loop_;
  std::unique_ptr<net::loop> wal_loop_;  // its thread may block on disk I/O
  /// The time of a component's last heartbeat; 0 if the component has not started.
  struct heartbeat_time {
    const char* component;
    std::atomic<std::uint64_t> last_ns{0};
  };
  heartbeat_time main_heartbeat_{"main loop"};  // router, raft, node-state, cache
  heartbeat_time wal_heartbeat_{"WAL loop"};
  heartbeat_time planner_heartbeat_{"planner actor"};
  heartbeat_time vm_heartbeat_{"vm actor"};
  const std::array<heartbeat_time*, 4> heartbeats_{&main_heartbeat_, &wal_heartbeat_,
                                                   &planner_heartbeat_, &vm_heartbeat_};
  disks::pool_manager pools_{pool_settings(config_, mender_of(detached_), [this] {
    receiver_.close_unreachable_replicas();
    supervisor_->rescan_files();
  })};
  disks::receiver receiver_{receiver_settings(config_, pools_)};
  actors::bridge bridge_{links_,
                         [this](node_id from, net::channel what, auto stream) {
                           // Only members may send disks or memory. Dropping the stream closes it.
                           if (!io_->is_member(from)) return;
                           if (what == net::channel::disk)
                             return receiver_.serve(from, std::move(stream));
                           memory_->serve(from, std::move(stream));
                         },
                         [](const std::string& why) {
                           // The VMs run until the lease expires; it is never renewed.
                           fatal(static_cast<int>(exit_code::foreign_data), why);
                         },
                         [this](node_id writer) {
                           receiver_.close_connections_of(writer);
                           memory_->close_connections_of(writer);
                         }};
  std::unique_ptr<net::transport> io_;
  std::vector<metrics::registry::binding> bindings_;
  stats::recorder recorder_{config_.data_dir};
  http_ptr exposer_;
  node_network network_;
  std::unique_ptr<disks::detached_replicator> detached_;
  std::unique_ptr<vm::memory_channel> memory_;
  std::unique_ptr<vm::supervisor> supervisor_;
  std::unique_ptr<images::image_store> images_;  // creates disks for the supervisor
  std::unique_ptr<backups::service> backups_;
  const std::string lease_path_ = config_.data_dir + "/lease";
  std::int64_t off_since_ms_ = 0;
  std::optional<vm::lease_page> lease_;
  system_config caf_config_;
  std::unique_ptr<caf::actor_system> system_;
  std::deque<actors::host> hosts_;  // one for each hosted actor
  actors::repl_actor repl_;
  std::unique_ptr<replacement_check> replacement_check_;
  std::optional<kvm_watch> kvm_watch_;
  std::unique_ptr<member_search> search_;
  worker loop_thread_{"blixard-io"};
  worker wal_thread_{"blixard-wal"};
};

start_result<void> node::load_certificates() {
  auto loaded = load_certificate(config_);
  if (!loaded) return tl::unexpected(loaded.error());
  tls_ = std::move(*loaded);
  if (!tls_) return {};
  info_.certificate_ends = tls_->not_after();
  info_.tls = tls_;
  return {};
}

start_result<void> node::open() {
  if (auto ok = config_.rejoin ? prepare_to_rejoin(config_, tls_) : start_result<void>{}; !ok)
    return ok;
  auto disk = open_disk(config_);
  if (!disk) return tl::unexpected(disk.error());
  disk_ = std::move(*disk);
  const auto bind = to_address(config_.bind);
  if (!bind) return tl::unexpected(bind.error());
  inbound_ = std::make_unique<routing::inbound_budget>(config_.memory_cap_bytes / 2);
  loop_ = std::make_unique<net::loop>();
  wal_loop_ = std::make_unique<net::loop>();
  io_ = std::make_unique<net::transport>(
      *loop_, pool_, bridge_,
      net::transport_config{.self = config_.id,
                            .cluster = disk_.cluster,
                            .bind = *bind,
                            .advertise = config_.advertise ? to_string(*config_.advertise) : "",
                            .version = version,
                            .level = disk_.machine.inventory()->level,
                            .ended = state::replaced_clusters(*disk_.machine.inventory()),
                            .seed = seed_of(config_),
                            .frame_max_bytes = config_.max_frame_bytes,
                            .send_total_max_bytes = config_.memory_cap_bytes / 2,
                            .answers_max_bytes = config_.memory_cap_bytes / 8,
                            .clients_max = clients_allowed(),
                            .inbound = inbound_.get(),
                            .tls = tls_,
                            .second = second_address_of(config_),
                            .probes = true});
  if (auto ok = check_advertised_address(config_, disk_, tls_); !ok) return ok;
  auto bound = io_->listen();
  if (!bound) return listen_error("bind", bound.error());
  bound_ = *bound;
  listening_since_ = std::chrono::steady_clock::now();
  advertise_ = config_.advertise ? to_string(*config_.advertise) : bound_.to_string();
  if (const auto own = net::address::parse(advertise_); !own || !net::can_be_dialled(*own))
    return tl::unexpected(start_error{static_cast<int>(exit_code::configuration),
                                      unusable_address_message(advertise_)});
  return set_dial_overrides(config_, *io_);
}

start_result<void> node::open_lease() {
  off_since_ms_ = off_since_ms(lease_path_);
  auto lease = vm::lease_page::open(lease_path_);
  if (!lease)
    return tl::unexpected(
        start_error{static_cast<int>(exit_code::no_space), lease.error().message});
  lease_.emplace(std::move(*lease));
  set_lease_path(lease_path_);
  return {};
}

start_result<void> node::join_if_needed() {
  auto peers = load_peers(config_.data_dir);
  if (disk_.cluster.value() == 0) {
    auto ticket = ask_to_join(config_, tls_, advertise_, lease_->disk());
    if (!ticket) return tl::unexpected(ticket.error());
    if (ticket->was_member) {
      if (auto started = start_over(disk_, ticket->term); !started)
        return tl::unexpected(started.error());
    }
    if (auto ok = tls_ ? save_keys(config_.data_dir, *ticket) : start_result<void>{}; !ok)
      return ok;
    if (auto r = disk_.store->set_cluster(ticket->cluster); !r)
      return tl::unexpected(start_error{storage::exit_code(r.error().code), r.error().message});
    disk_.cluster = ticket->cluster;
    peers = std::move(ticket->members);
    save_peers(config_.data_dir, peers);
    status_page_->set_cluster(disk_.cluster);
    spdlog::info("admitted to cluster {:016x}", disk_.cluster.value());
  } else {
    if (auto ok = check_previous_addresses(config_, disk_, peers, advertise_, tls_); !ok) return ok;
    if (!config_.join.empty())
      if (auto ok = check_join(config_, tls_, disk_.cluster); !ok) return ok;
  }
  save_peers(config_.data_dir, {{config_.id, advertise_}}, true);
  io_->set_cluster(disk_.cluster);
  for (const auto& p : peers)
    if (const auto where = net::address::parse(p.address); where && p.id != config_.id)
      io_->set_peer(p.id, *where);
  return {};
}

start_result<void> node::start_vms() {
  if (auto made = disk_.files->make_dir(config_.data_dir + "/vms"); !made)
    return tl::unexpected(start_error{storage::exit_code(made.error().code), made.error().message});
  auto options = vm_options(config_, links_);
  options.off_since_ms = off_since_ms_;
  options.open_files = descriptors_;
  const auto http_port = http_ ? http_->address().port() : std::uint16_t{0};
  network_ =
      open_network(config_, advertise_, {bound_.port(), config_.metrics.port, http_port}, space_);
  info_.recorder = options.recorder = &recorder_;
  recorder_.start();
  options.link_mtu = network_.link_mtu;
  options.has_ipv6 = network_.has_ipv6;
  options.has_nat = network_.has_nat;
  options.devices = config_.devices;
  options.network_space = network_.space;
  detached_ = make_detached_replicator(config_, tls_, links_);
  info_.detached = detached_.get();
  info_.pools = options.pools = &pools_;
  memory_ = std::make_unique<vm::memory_channel>(vm::memory_channel::settings{
      config_.id, tls_,
      [this](auto asked) { supervisor_->handle_migration_request(std::move(asked)); }});
  options.memory = memory_.get();
  options.claim_disk = [this](const std::string& disk) {
    detached_->release(disk);
    return receiver_.release(disk);
  };
  options.make_disks = [this](auto disks, auto done) {
    images_->make_disks(std::move(disks), std::move(done));
  };
  options.cancel_disks = [this](const std::string& disk) { images_->cancel_disks(disk); };
  images_ = make_image_store(
      config_, links_,
      {.tls = tls_,
       .snapshot = [this](auto order) { supervisor_->take_snapshot(std::move(order)); },
       .targets = [this] { return backups_->targets(); },
       .renamed = [this] { return backups_->renamed(); },
       .target_users = [this] { return backups_->users(); },
       .take_choice = [this](const auto& wanted) { return backups_->take_choice(wanted); },
       .copy = [this](const auto& key) { return backups_->copy(key); },
       .attach = [this](auto request) { supervisor_->attach_backup(std::move(request)); },
       .claim_disk = options.claim_disk,
       .mender = mender_of(detached_)});
  info_.tasks = &images_->tasks();
  backups_ = make_backup_service(config_, links_, info_, *images_);
  info_.backup_service = backups_.get();
  supervisor_ = std::make_unique<vm::supervisor>(std::move(options));
  return {};
}

/// Reports the components that hang, for /livez. A lost quorum does not count as a hang.
metrics::readiness node::liveness() const {
  metrics::readiness r;
  const auto now = net::monotonic_ns();
  for (const auto* p : heartbeats_) {
    const auto last = p->last_ns.load(std::memory_order_relaxed);
    if (last == 0 || now <= last + hung_after_ns) continue;
    r.reasons.push_back(
        fmt::format("the {} has been stuck for {} s", p->component, (now - last) / s_ns));
    if (p == &main_heartbeat_) break;  // the main loop sends the others' heartbeats
  }
  return r;
}

start_result<void> node::start_metrics() {
  auto page = status_page::create(config_.data_dir + "/status", config_.id, disk_.cluster);
  if (!page)
    return tl::unexpected(start_error{static_cast<int>(exit_code::no_space), page.error().message});
  status_page_ = std::move(*page);
  info_.self = config_.id;
  info_.witness = disk_.witness;
  info_.data_dir = config_.data_dir;
  info_.settings = settings_text(config_);
  info_.replica_timeout_ms = static_cast<std::int64_t>(config_.replicas_after_ms);
  info_.flags = status_page_.get();
  info_.registry = &registry_;
  bindings_.push_back(registry_.bind<metrics::metric::net_tls_expires>(
      [this] { return tls_ ? static_cast<double>(tls_->not_after()) : 0.0; }));
  for (auto& b : bind_disk(registry_, config_.data_dir)) bindings_.push_back(std::move(b));
  const auto as_double = [](std::uint64_t n) { return static_cast<double>(n); };
  bindings_.push_back(registry_.bind<metrics::metric::status_writes>(
      [this, as_double] { return as_double(status_page_->writes()); }));
  bindings_.push_back(registry_.bind<metrics::metric::status_rereads>(
      [this, as_double] { return as_double(status_page_->rereads()); }));
  registry_.gauge<metrics::metric::wal_truncated>().set(disk_.truncated_bytes);
  auto started = serve_metrics(
      config_,
      {.live = [this] { return liveness(); },
       .metrics = [this] { return registry_.text(); },
       .ready = [this] { return readiness_of(info_, config_); },
       .vms = [this] { return vm_page(config_, recorder_, info_.backup_status.load().get()); }},
      *loop_, *io_);
  if (!started) return tl::unexpected(started.error());
  exposer_ = std::move(*started);
  return {};
}

start_result<void> node::listen_for_http() {
  auto opened = open_http(
      config_, tls_, [this] { return status_page_->leader(); }, *loop_, *io_);
  if (!opened) return tl::unexpected(opened.error());
  http_ = std::move(*opened);
  for (auto& b : bind_http(registry_, http_.get())) bindings_.push_back(std::move(b));
  return {};
}

void node::spawn() {
  info_.cluster = disk_.cluster;
  info_.version = version;
  info_.address = advertise_;
  info_.second_address = second_address_of(config_);
  info_.level = disk_.machine.inventory()->level;
  info_.fatal = fatal;
  info_.write_later = [this](std::function<void()> write) { wal_loop_->post(std::move(write)); };
  info_.measure_paths = [this](bool with_speed) {
    if (with_speed) io_->measure_speed();
    return io_->peers();
  };
  info_.network = network_.host.get();
  info_.floating = network_.floating.get();
  system_ = std::make_unique<caf::actor_system>(caf_config_);
  auto& sys = *system_;
  const auto host_on = [&](net::loop & loop) -> auto& { return hosts_.emplace_back(sys, loop); };
  const auto applied = disk_.machine.applied_index();
  links_.router = actors::spawn_hosted<actors::router>(
      sys, host_on(*loop_), links_, info_, loop_.get(), io_.get(),
      [this](const auto& members) {
        info_.write_later(
            [this, members] { save_peers(config_.data_dir, members, disk_.witness); });
      },
      inbound_.get());
  links_.raft = actors::spawn_hosted<actors::raft_driver>(
      sys, host_on(*loop_), links_, info_, loop_.get(),
      actors::raft_options{.tick_ns = config_.tick_ms * ms_ns,
                           .snapshot_entries = config_.snapshot_entries,
                           .snapshot_age_ns = age_of_newest_snapshot_ns(config_.data_dir),
                           .snapshot_rate = config_.snapshot_rate,
                           .incoming = std::exchange(disk_.incoming, std::nullopt),
                           .advertise = advertise_,
                           .snapshot_dir = config_.data_dir + "/snap",
                           .adaptive_window = config_.adaptive_window,
                           .fatal = fatal,
                           .pool = &pool_},
      core_config(config_, disk_), disk_.raft, applied);
  links_.wal = actors::spawn_hosted<actors::wal>(sys, host_on(*wal_loop_), links_, info_,
                                                 std::move(disk_.store), fatal);
  links_.cache = actors::spawn_hosted<actors::cache>(sys, host_on(*loop_), links_, info_);
  links_.planner = sys.spawn<actors::planner>(links_, info_);
  auto self = describe_node(config_, advertise_, lease_->disk(), network_);
  kvm_watch_.emplace(self, info_.description);
  replacement_check_ = std::make_unique<replacement_check>(
      info_, self->disk(), advertise_, config_.name, tls_,
      [](const auto& why) { fatal(static_cast<int>(exit_code::removed), why); });
  links_.lease = actors::spawn_hosted<actors::lease_keeper>(sys, host_on(*loop_), links_, info_,
                                                            std::move(*lease_));
  links_.vm = sys.spawn<actors::vm_manager>(links_, info_, *supervisor_);
  links_.images = sys.spawn<actors::image_manager, caf::detached>(links_, info_, *images_);
  links_.enrollment = config_.tls.of_cluster
                          ? sys.spawn<actors::enrollment, caf::detached>(links_, info_)
                          : sys.spawn<actors::enrollment>(links_, info_);
  links_.state = actors::spawn_hosted<actors::node_state>(
      sys, host_on(*loop_), links_, info_, std::move(disk_.machine), std::move(self), loop_.get(),
      [io = io_.get()](const actors::caller& who) {
        if (who.peer) return io->accepts_answers(who.peer);
        // Never wait for a closed connection; the router drops the answer.
        return io->accepts_answers(who.connection) || !io->info(who.connection);
      },
      [io = io_.get()](const state::inventory& now) {
        io->set_ended(state::replaced_clusters(now));
      });
  disk_.raft.entries.clear();
  disk_.raft.snapshot.reset();
}

/// A node that bootstraps a cluster may belong to an existing one whose data directory is not
/// mounted. The members of that cluster keep trying to connect, and the node must notice them
/// before it serves a client. This function waits one reconnect interval; until the loop runs, all
/// connections queue in the kernel.
void node::await_former_members() const {
  const bool is_new = config_.bootstrap && disk_.last_index == log_index{1};
  const std::chrono::milliseconds between_dials{net::transport_config{}.backoff_max_ms};
  if (is_new && config_.bind.port != 0)
    std::this_thread::sleep_until(listening_since_ + between_dials + 250ms);
}

void node::start_timers() {
  remember_second_addresses(info_, *loop_, *io_);
  loop_->every(config_.tick_ms * ms_ns, [this] {
    sort_freed_chunks();  // on the thread that applies entries, even when it is idle
    actors::post<caf::message_priority::high>(links_.raft, actors::tick_atom::value);
  });
  loop_->every(actors::router::tick_ns,
               [this] { caf::anon_send(links_.router, actors::tick_atom::value); });
  loop_->every(actors::lease_keeper::tick_ns,
               [this] { actors::post(links_.lease, actors::tick_atom::value); });
  loop_->every(250 * ms_ns, [this] {
    caf::anon_send(links_.state, actors::tick_atom::value);
    caf::anon_send(links_.vm, actors::tick_atom::value);
    caf::anon_send(links_.images, actors::tick_atom::value);
    if (config_.tls.of_cluster) caf::anon_send(links_.enrollment, actors::tick_atom::value);
  });
}

void node::start_heartbeats() {
  for (auto* p : heartbeats_) actors::beat({&p->last_ns});
  const auto request_heartbeat = [](const auto& actor, heartbeat_time& p) {
    caf::anon_send<caf::message_priority::high>(actor, actors::heartbeat{&p.last_ns});
  };
  loop_->every(s_ns, [this, request_heartbeat] {
    actors::beat({&main_heartbeat_.last_ns});
    if (tls_) info_.certificate_ends = tls_->not_after();  // it may have been renewed
    request_heartbeat(links_.planner, planner_heartbeat_);
    request_heartbeat(links_.vm, vm_heartbeat_);
  });
  wal_loop_->every(s_ns, [this] {
    actors::beat({&wal_heartbeat_.last_ns});
    if (tls_) tls_->reload(wal_loop_->now_ns());
    actors::post(links_.wal, actors::tick_atom::value);
  });
}

void node::report_ready() {
  print_event({{"event", "ready"},
               {"id", config_.id.value()},
               {"pid", getpid()},
               {"bind", bound_.to_string()},
               {"metrics", exposer_->address().to_string()},
               {"http", url_of(http_.get(), config_)},
               {"last_index", disk_.last_index.value()},
               {"term", std::max(disk_.raft.hard.term, disk_.last_term).value()},
               {"wal_truncated_bytes", disk_.truncated_bytes},
               {"recovering", disk_.repair != 0},
               {"fault_points", fault::compiled_in},
               {"version", version}});
  notify_service_manager("READY=1\nSTATUS=node " + to_string(config_.id) + " on " +
                         bound_.to_string());
}

int node::wait_for_stop() {
  if (config_.repl) {
    repl_ = system_->spawn<actors::repl_shell>(links_);
    shell::mailbox_port port{[this](const client::request& r, shell::mailbox_port::answer_fn done) {
      caf::anon_send(repl_, actors::repl_request{r, std::move(done)});
    }};
    shell::shell_options options;
    // A node's stdout carries JSON lines, unless the shell is interactive.
    options.script_answers_json = true;
    options.stop_fd = signals_.fd();  // a signal also stops the shell
    const int code = shell::run_shell(port, options);
    if (signals_.stop_requested()) return 0;
    tell_of_running_vms(config_.data_dir, *status_page_);
    signals_.request_stop();
    return code;
  }
  signals_.wait();
  spdlog::info("stopping");
  return 0;
}

void run_loop(net::loop& loop, worker& on) {
  const auto started = on.start([&loop] { loop.run(); });  // it inherits the timer slack
  if (!started) fatal(static_cast<int>(exit_code::no_space), started.error().message);
}

void node::stop() {
  prepare_vms_for_stop({info_, links_, *supervisor_, signals_, config_.data_dir});
  const auto is_handing_over = watch_handover(*status_page_);
  caf::anon_send(links_.router, actors::stop_atom::value);
  caf::anon_send(links_.raft, actors::stop_atom::value);
  replacement_check_.reset();
  search_.reset();
  const auto& unanswered = inbound_->bytes(routing::inbound_use::requests);
  const auto has_pending_work = [&] { return is_handing_over() || unanswered.get() > 0; };
  for (int i = 0; i < 100 && has_pending_work(); ++i) std::this_thread::sleep_for(10ms);
  if (http_) http_->stop();
  backups_->stop();
  supervisor_->stop();
  memory_->stop();
  detached_->stop();
  pools_.stop();
  images_->stop();
  loop_->post([this] { io_->shutdown(500, [this] { loop_->stop(); }); });
  loop_thread_.stop();
  info_.is_exiting.store(true, std::memory_order_relaxed);
  // Hosted actors exit on the loop, so keep running it until they have handled their last message.
  const auto send_exit = [](const auto& actor) {
    if (actor)
      caf::anon_send<caf::message_priority::high>(
          caf::actor_cast<caf::actor>(actor),
          caf::exit_msg{actor->address(), caf::exit_reason::user_shutdown});
  };
  const auto exit_in_order = [&](const auto&... all) { (send_exit(all), ...); };
  exit_in_order(repl_, links_.vm, links_.lease, links_.images, links_.enrollment, links_.cache,
                links_.planner, links_.state, links_.raft, links_.router, links_.wal);
  while (system_->registry().running() > 0) {
    loop_->stop();
    loop_->run();
    std::this_thread::sleep_for(1ms);
  }
  wal_loop_->stop();
  wal_thread_.stop();
  repl_ = nullptr;
  links_ = {};
  system_->await_all_actors_done();
}

int node::run() {
  prctl(PR_SET_TIMERSLACK, 1);
  signal(SIGPIPE, SIG_IGN);
  if (fault::compiled_in) {
    if (auto armed = fault::arm_from_environment(config_.seed); !armed) {
      print_event({{"event", "fatal"}, {"code", 3}, {"error", armed.error()}});
      return static_cast<int>(exit_code::configuration);
    }
  }
  // Probing the accelerator is slow, so it runs while the node reads its disk and joins.
  worker qemu{"blixard-probe"};
  (void)qemu.start([] { (void)vm::detect_qemu(); });
  // Join last: once admitted, the node counts as a member even if the rest of its startup fails.
  for (auto step : {&node::load_certificates, &node::open, &node::open_lease, &node::start_metrics,
                    &node::listen_for_http, &node::start_vms, &node::join_if_needed}) {
    if (auto done = (this->*step)(); !done) {
      spdlog::error("{}", done.error().message);
      if (done.error().code >= 3)
        print_event(
            {{"event", "fatal"}, {"code", done.error().code}, {"error", done.error().message}});
      return done.error().code;
    }
  }
  qemu.stop();
  for (auto& b : bind_io(registry_, *io_, pool_, *inbound_)) bindings_.push_back(std::move(b));
  spawn();
  auto started = images_->start(disk_.cluster);
  if (started) started = supervisor_->start(disk_.cluster);
  if (!started) fatal(static_cast<int>(exit_code::no_space), started.error().message);
  backups_->start(disk_.cluster.value());
  await_former_members();
  start_timers();
  start_heartbeats();
  run_loop(*loop_, loop_thread_);
  run_loop(*wal_loop_, wal_thread_);
  if (http_) http_->start();
  search_ = std::make_unique<member_search>(
      info_, config_.join, probe_identity{disk_.cluster, tls_},
      [this](node_id id, const net::address& where) {
        loop_->post([this, id, where] { io_->add_address_hint(id, where); });
      });
  signals_.serving();
  wait_until_ready(info_, signals_, [this] {
    caf::anon_send(links_.state, actors::tick_atom::value);
    caf::anon_send(links_.vm, actors::tick_atom::value);
  });
  wait_for_authority(info_, signals_,
                     [this] { caf::anon_send(links_.enrollment, actors::tick_atom::value); });
  protect_from_slow_drives(*wal_loop_);
  report_ready();
  const auto code = wait_for_stop();
  notify_service_manager("STOPPING=1");
  stop();
  return code;
}

}  // namespace

int run_node(const node_config& config) {
  return_large_memory();
  start_logging(config.log_level);
  set_check_handler([](const std::string& what) {
    fatal(static_cast<int>(exit_code::invariant), "an invariant is broken: " + what);
  });
  std::set_terminate([] {  // an exception escaped from a thread or a loop callback
    const auto what = actors::text_of(std::current_exception());
    if (what == system_text(EAGAIN))  // CAF or the signal handler got no thread at startup
      fatal(static_cast<int>(exit_code::no_space), worker::no_thread("the node", EAGAIN).message);
    fatal(static_cast<int>(exit_code::invariant), "uncaught exception: " + what);
  });
  const vm::vm_controllers controllers;  // forks, so it must precede all threads
  if (!controllers.group().empty()) {
    spdlog::info("VM resources are limited by control groups under {}", controllers.group());
    vm::restore_vm_limits(config.data_dir);
  }
  auto space = enter_network_space(config);
  allow_log_thread();
  spdlog::info("starting node {}, version {}", config.id.value(), version);
  if (const auto clock = vm::virtual_clock_source(); !clock.empty())
    spdlog::warn(
        "this host is a virtual machine ({}): do not pause it, and do not take snapshots that "
        "pause it. Its clock would stop, and VMs would keep running here after other nodes have "
        "taken them over",
        clock);
  stop_signals signals(stop_max, log_and_flush, config.repl);
  const auto code = std::make_unique<node>(config, signals, std::move(space))->run();
  flush_log();
  return code;
}

}  // namespace blixard::apps
