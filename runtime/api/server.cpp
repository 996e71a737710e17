#include "runtime/api/server.hpp"

#include <sys/epoll.h>

#include <algorithm>
#include <cerrno>
#include <map>
#include <utility>

#include "runtime/api/connection.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/net/io/socket.hpp"
#include "runtime/net/tls/tls_credentials.hpp"

namespace blixard::api {

class server::listener final : net::io_handler {
 public:
  listener(server_options options, net::loop& io_loop, net::transport& io)
      : options_(std::move(options)),
        certificate_(options_.certificate),
        gateway_{loop_, io_loop, io, options_.limits.answers_max_bytes},
        service_(page_files(options_.page, options_.page_dir), options_.version, options_.leader),
        shared_{options_.limits,
                gateway_,
                service_,
                options_.answer_all,
                counters_,
                [this](std::uint64_t id) { loop_.run_later([this, id] { proceed(id); }); }} {}

  tl::expected<void, error> open() {
    if (options_.tls) {
      if (auto ok = certificate_.renew(); !ok) return ok;
      scratch_.make();
    }
    auto fd = net::listen_on(options_.bind);
    if (!fd) return tl::unexpected(std::move(fd.error()));
    fd_ = std::move(*fd);
    address_ = net::local_endpoint(fd_.get());
    if (const int code = loop_.watch(fd_.get(), EPOLLIN, *this); code != 0)
      return tl::unexpected(make_error(
          errc::unavailable, "cannot watch " + address_.to_string() + ": " + system_text(code)));
    return {};
  }

  void start() {
    thread_.start_or_retry([this] {
      loop_.run();
      connections_.clear();
      loop_.unwatch(fd_.get());
      fd_.reset();
    });
  }

  void stop() {
    loop_.stop();
    thread_.stop();
  }

  [[nodiscard]] const net::address& address() const noexcept { return address_; }
  [[nodiscard]] const server_counters& counters() const noexcept { return counters_; }

 private:
  static constexpr std::uint64_t nanoseconds_per_ms = 1'000'000;
  // Limited, so that accepted connections are read before more are accepted.
  static constexpr int accepts_per_turn = 16;
  static constexpr std::uint64_t accept_pause_ms = 100;
  static constexpr std::uint64_t renew_every_ms = 1000;
  static constexpr std::uint64_t slow_reader_ms = 2000;

  using connection_map = std::map<std::uint64_t, std::unique_ptr<connection>>;

  void on_io(std::uint32_t /*events*/) noexcept override {
    for (int i = 0; i < accepts_per_turn; ++i) {
      auto next = net::accept_one(fd_.get());
      if (next) {
        add_connection(std::move(*next));
      } else if (next.error() == EAGAIN) {
        return;
      } else if (next.error() != ECONNABORTED && next.error() != EINTR) {
        loop_.change(fd_.get(), 0);  // out of descriptors; pause, or the loop would spin
        loop_.after(accept_pause_ms * nanoseconds_per_ms,
                    [this] { loop_.change(fd_.get(), EPOLLIN); });
        return;
      }
    }
  }

  void add_connection(net::accepted entry) {
    if (connections_.size() >= options_.limits.connections_max && !drop_idlest()) {
      ++counters_.dropped;
      return;
    }
    net::tune_stream_socket(entry.fd.get(), static_cast<std::uint32_t>(options_.limits.answer_ms));
    std::unique_ptr<net::byte_stream> stream;
    std::shared_ptr<net::tls_outcome> outcome;
    if (options_.tls) {
      renew_certificate();
      outcome = std::make_shared<net::tls_outcome>();
      stream = std::make_unique<net::tls_stream>(
          std::move(entry.fd),
          net::tls_stream_options{.prepare = [this](ssl_st* s) { certificate_.install_on(s); }},
          options_.tls->context(loop_.now_ns()).get(), scratch_, outcome);
    } else {
      stream = net::make_socket_stream(std::move(entry.fd));
    }
    const auto id = ++last_id_;
    connections_[id] =
        std::make_unique<connection>(shared_, id, entry.remote, std::move(stream), outcome);
    counters_.connections = connections_.size();
    if (!tick_timer_)
      tick_timer_ = loop_.every(options_.limits.tick_ms * nanoseconds_per_ms, [this] { tick(); });
  }

  void renew_certificate() {
    if (loop_.now_ns() < renew_at_ns_) return;
    renew_at_ns_ = loop_.now_ns() + renew_every_ms * nanoseconds_per_ms;
    const auto ok = certificate_.renew();
    const auto why = ok ? std::string{} : ok.error().message;
    if (std::exchange(certificate_problem_, why) != why && !ok)
      options_.log.warn("the API keeps its previous certificate: " + why);
  }

  void proceed(std::uint64_t id) {
    const auto at = connections_.find(id);
    if (at != connections_.end() && !at->second->proceed()) close(at);
    if (gateway_.waiting_bytes > 2 * gateway_.waiting_max_bytes) drop_slow_readers(0);
  }

  /// Runs only while there are connections, so an idle node does not wake up.
  void tick() {
    for (const auto& [id, c] : connections_) c->tick();
    drop_slow_readers(slow_reader_ms);
    drop_slow_list_readers();
    if (connections_.empty()) loop_.cancel(std::exchange(tick_timer_, {}));
  }

  void close(connection_map::iterator at) {
    connections_.erase(at);
    counters_.connections = connections_.size();
  }

  /// Closes the connection with the highest weight, if there is one above 0.
  template <class Weigh>
  bool drop_heaviest(Weigh weigh) {
    const auto at = std::ranges::max_element(
        connections_, {}, [&](const auto& entry) { return weigh(*entry.second); });
    if (at == connections_.end() || weigh(*at->second) == 0) return false;
    ++counters_.dropped;
    close(at);
    return true;
  }

  bool drop_idlest() {
    return drop_heaviest([this](const connection& c) -> std::uint64_t {
      if (options_.limits.closes_readers_last && c.unsent() != 0) return 1;
      return UINT64_MAX - c.idle_since_ms().value_or(UINT64_MAX);
    });
  }

  /// Closes the slowest readers while unsent responses fill their budget, because the node then
  /// answers no reads for any caller.
  void drop_slow_readers(std::uint64_t min_age_ms) {
    const auto now_ms = loop_.now_ns() / nanoseconds_per_ms;
    const auto backlog = [&](const connection& c) {
      // Even the fastest reader of a long list nearly always has a piece waiting.
      const auto age_ms = c.list_bytes() != 0 ? slow_reader_ms : min_age_ms;
      return now_ms - c.unsent_since_ms() >= age_ms ? c.unsent() : 0;
    };
    while (gateway_.waiting_bytes >= gateway_.waiting_max_bytes && drop_heaviest(backlog)) {
    }
  }

  /// Does the same while long lists fill their budget, because further ones are then refused.
  void drop_slow_list_readers() {
    const auto now_ms = loop_.now_ns() / nanoseconds_per_ms;
    const auto held = [&](const connection& c) {
      const bool is_slow = now_ms - c.unsent_since_ms() >= slow_reader_ms ||
                           now_ms - c.phase_start_ms() >= options_.limits.answer_ms;
      return c.unsent() != 0 && is_slow ? c.list_bytes() : 0;
    };
    while (shared_.list_bytes >= options_.limits.lists_max_bytes() && drop_heaviest(held)) {
    }
  }

  const server_options options_;
  net::loop loop_;
  web_certificate certificate_;
  net::tls_scratch scratch_;
  server_counters counters_;
  node_gateway gateway_;
  service service_;
  server_shared shared_;
  unique_fd fd_;
  net::address address_;
  connection_map connections_;
  std::uint64_t last_id_ = 0;
  net::timer_id tick_timer_;
  std::uint64_t renew_at_ns_ = 0;
  std::string certificate_problem_;  // the last one logged
  worker thread_{"blixard-http"};
};

tl::expected<std::unique_ptr<server>, error> server::open(server_options options,
                                                          net::loop& io_loop, net::transport& io) {
  auto made = std::make_unique<listener>(std::move(options), io_loop, io);
  if (auto ok = made->open(); !ok) return tl::unexpected(std::move(ok.error()));
  return std::unique_ptr<server>(new server(std::move(made)));
}

server::server(std::unique_ptr<listener> l) noexcept : listener_(std::move(l)) {}
server::~server() { stop(); }
void server::start() { listener_->start(); }
void server::stop() { listener_->stop(); }
const net::address& server::address() const noexcept { return listener_->address(); }
const server_counters& server::counters() const noexcept { return listener_->counters(); }

}  // namespace blixard::api
