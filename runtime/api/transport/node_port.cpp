#include "runtime/api/transport/node_port.hpp"

#include <map>
#include <string>
#include <utility>
#include <vector>

namespace blixard::api {

/// The server's half of a port. Server thread only.
struct node_port::calls {
  struct open_call {
    client::reply_fn done;
    std::uint64_t deadline_ns = 0;
  };

  void end(client::call_id id, const client::reply& r) {
    const auto found = open.extract(id);
    if (found.empty()) return;  // cancelled
    found.mapped().done(r);
    on_answered();
  }

  void take(const frame& answer) {
    const auto id = answer.header().request.value();
    if (answer.pieces().size() == 1) return end(id, answer.pieces().front().bytes());
    std::string joined;
    joined.reserve(answer.header().length);
    for (const auto& chunk : answer.pieces()) joined += chunk.text();
    end(id, std::as_bytes(std::span{joined}));
  }

  void fail_expired(std::uint64_t time_ns, const error& why) {
    std::vector<client::call_id> expired;
    for (const auto& [id, one] : open)
      if (one.deadline_ns <= time_ns) expired.push_back(id);
    for (const auto id : expired) end(id, tl::unexpected(why));
  }

  std::function<void()> on_answered;
  std::map<client::call_id, open_call> open;
  client::call_id last = 0;
};

/// The node's half of a port. I/O loop thread only. It connects on the first request, and again
/// after the node has closed the connection.
class node_port::link final : public net::in_process_client,
                              public std::enable_shared_from_this<link> {
 public:
  link(node_gateway& gateway, const net::address& remote,
       std::shared_ptr<const net::proof> credentials, std::weak_ptr<calls> caller)
      : gateway_(gateway),
        remote_(remote),
        credentials_(std::move(credentials)),
        caller_(std::move(caller)) {}

  void send(const frame_ptr& request) {
    if (!id_) id_ = gateway_.io.open_in_process(remote_, credentials_, shared_from_this());
    if (auto ok = gateway_.io.receive_in_process(id_, request); !ok)
      post_to_caller([id = request->header().request.value(), why = ok.error()](calls& to) {
        to.end(id, tl::unexpected(why));
      });
  }
  void close() {
    if (id_) gateway_.io.close(id_);
  }

  void take(frame_ptr answer) override {
    gateway_.waiting_bytes += answer->wire_size();
    gateway_.server_loop.post([&gateway = gateway_, caller = caller_, f = std::move(answer)] {
      if (const auto to = caller.lock()) to->take(*f);
      gateway.waiting_bytes -= f->wire_size();
    });
  }
  [[nodiscard]] bool accepts_answers() const override {
    return gateway_.waiting_bytes < gateway_.waiting_max_bytes;
  }
  void on_closed() override {
    id_ = {};
    post_to_caller([](calls& to) {
      to.fail_expired(UINT64_MAX, make_error(errc::connection_lost,
                                             "the node closed the connection before it answered"));
    });
  }

 private:
  void post_to_caller(std::function<void(calls&)> what) {
    if (caller_.expired()) return;
    gateway_.server_loop.post([caller = caller_, fn = std::move(what)] {
      if (const auto to = caller.lock()) fn(*to);
    });
  }

  node_gateway& gateway_;
  const net::address remote_;
  const std::shared_ptr<const net::proof> credentials_;
  const std::weak_ptr<calls> caller_;
  connection_id id_;
};

node_port::node_port(node_gateway& gateway, const net::address& remote,
                     const std::optional<net::proof>& credentials,
                     std::function<void()> on_answered)
    : gateway_(gateway),
      calls_(std::make_shared<calls>()),
      link_(std::make_shared<link>(
          gateway, remote, credentials ? std::make_shared<const net::proof>(*credentials) : nullptr,
          calls_)) {
  calls_->on_answered = std::move(on_answered);
}

node_port::~node_port() {
  if (calls_->last != 0) gateway_.io_loop.post([to = link_] { to->close(); });
}

client::call_id node_port::submit(const client::request& r, client::reply_fn done) {
  constexpr std::uint64_t grace_ms = 1000;  // the router reports timeouts on its next tick
  const auto id = ++calls_->last;
  calls_->open[id] = {std::move(done),
                      gateway_.server_loop.now_ns() + (r.timeout_ms + grace_ms) * 1'000'000};
  const frame_header header{
      .kind = r.kind, .deadline_ms = r.timeout_ms, .request = request_id{id}, .target = r.target};
  gateway_.io_loop.post([to = link_, request = frame::make(header, r.body)] { to->send(request); });
  return id;
}

void node_port::cancel(client::call_id id) { calls_->open.erase(id); }

void node_port::process() {
  if (calls_->open.empty()) return;
  calls_->fail_expired(gateway_.server_loop.now_ns(),
                       make_error(errc::timeout, "the node did not answer in time"));
}

}  // namespace blixard::api
