// The HTTP server of a node: the listener and its connections, on a thread and a loop of their own.
//
// Handshakes, JSON and slow clients cost that thread's time, never that of the I/O loop, which has
// Raft. What reaches the I/O loop are the frames that a native client would have sent.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "runtime/api/certificate.hpp"
#include "runtime/api/limits.hpp"
#include "runtime/api/web_ui.hpp"
#include "runtime/net/io/address.hpp"

namespace blixard::net {
class loop;
class tls_credentials;
class transport;
}  // namespace blixard::net

namespace blixard::api {

/// The functions are called on the server's thread.
struct server_options {
  net::address bind;
  std::shared_ptr<net::tls_credentials> tls;  // the node's; null: plain HTTP
  web_certificate::read_fn certificate;       // with `tls`
  std::vector<page_file> page;
  std::string page_dir;
  std::string version;
  std::function<node_id()> leader;
  std::function<void(const std::string&)> warn;
  server_limits limits;
};

class server {
 public:
  /// Listens; connections wait in the kernel until start(). The server has to outlive `io` and its
  /// loop, which may still have answers for it. Errors: unavailable (the address), invalid_argument
  /// (the certificate).
  [[nodiscard]] static tl::expected<std::unique_ptr<server>, error> open(server_options options,
                                                                         net::loop& of_io,
                                                                         net::transport& io);
  /// @pre it was not started, or was stopped.
  ~server();
  server(const server&) = delete;
  server& operator=(const server&) = delete;

  void start();
  /// Closes every connection and joins the thread, while `io` is still there.
  void stop();

  /// With the port that it got.
  [[nodiscard]] const net::address& address() const noexcept;
  [[nodiscard]] const server_counters& counters() const noexcept;

 private:
  class listener;
  explicit server(std::unique_ptr<listener> l) noexcept;
  std::unique_ptr<listener> listener_;
};

}  // namespace blixard::api
