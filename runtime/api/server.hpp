// A node's HTTP server: the listener and its connections, on their own thread and event loop.
//
// TLS handshakes, JSON and slow clients use that thread's time, not the time of the I/O loop, which
// runs Raft. The I/O loop receives only the frames that a native client would have sent.
//
// A node runs one instance for the API and the web UI, and another for its metrics address.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/http.hpp"
#include "messages/ids.hpp"
#include "runtime/api/transport/certificate.hpp"
#include "runtime/api/transport/limits.hpp"
#include "runtime/api/web_ui.hpp"
#include "runtime/base/os/log.hpp"
#include "runtime/net/io/address.hpp"

namespace blixard::net {
class loop;
class tls_credentials;
class transport;
}  // namespace blixard::net

namespace blixard::api {

/// The callbacks run on the server thread.
struct server_options {
  net::address bind;
  std::shared_ptr<net::tls_credentials> tls;  // the node's credentials; null for plain HTTP
  web_certificate::read_fn certificate;       // used with `tls`
  std::vector<page_file> page;
  std::string page_dir;
  std::string version;
  std::function<node_id()> leader;
  logger log = {};
  server_limits limits;
  /// If set, it answers every request from its headers, and the API is not served. Such a server
  /// never uses the I/O loop.
  std::function<http_answer(const http_request&)> answer_all = {};
};

class server {
 public:
  /// Starts listening; connections wait in the kernel until start(). The server must outlive `io`
  /// and its loop, which may still deliver answers to it. Fails with unavailable (address) or
  /// invalid_argument (certificate).
  [[nodiscard]] static tl::expected<std::unique_ptr<server>, error> open(server_options options,
                                                                         net::loop& io_loop,
                                                                         net::transport& io);
  /// Stops the server.
  ~server();
  server(const server&) = delete;
  server& operator=(const server&) = delete;

  void start();
  /// Closes every connection and joins the thread. Call before `io` is destroyed.
  void stop();

  /// Returns the listen address, with the actual port.
  [[nodiscard]] const net::address& address() const noexcept;
  [[nodiscard]] const server_counters& counters() const noexcept;

 private:
  class listener;
  explicit server(std::unique_ptr<listener> l) noexcept;
  std::unique_ptr<listener> listener_;
};

}  // namespace blixard::api
