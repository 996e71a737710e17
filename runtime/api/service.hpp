// What a request means: a file of the page, a login, a command, a stream; or why it is refused.
//
//   head ─► host, origin ─► token, cookie or certificate ─► path, method, type ─► body ─► exchange
//
// All that the head decides is decided before the body is read. One thread; no socket, no clock.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/http.hpp"
#include "runtime/api/exchange.hpp"
#include "runtime/api/idempotency.hpp"
#include "runtime/api/routes.hpp"
#include "runtime/api/web_ui.hpp"
#include "runtime/client/port.hpp"
#include "runtime/net/tls/tls_identity.hpp"

namespace blixard::api {

class service {
 public:
  /// A request whose head is in order.
  struct admitted {
    enum class kind : std::uint8_t { command, login, logout, description };
    kind is = kind::command;
    const route* by = nullptr;        // `whoami`, unless it is a command
    std::optional<net::proof> shown;  // nothing: without TLS

    [[nodiscard]] bool streams() const { return by->is != route::kind::call; }
    /// Its exchange reads the body, as that comes.
    [[nodiscard]] bool uploads() const { return by->is == route::kind::upload; }
  };
  /// The node, as who has shown that reaches it. The port outlives the exchange.
  using port_fn = std::function<client::port&(const std::optional<net::proof>&)>;

  /// `leader`: as this node knows it.
  service(page_files files, std::string version, std::function<node_id()> leader);

  /// Or the answer, where it takes neither the body nor the node. `of_connection`: nothing without
  /// TLS.
  [[nodiscard]] tl::expected<admitted, http_answer> admit(
      const http_request& request, const std::optional<net::proof>& of_connection) const;
  /// The same with its body.
  [[nodiscard]] tl::expected<std::unique_ptr<exchange>, http_answer> begin(
      const http_request& request, admitted a, std::string_view body, const port_fn& node,
      client_end& client);

 private:
  using begun = tl::expected<std::unique_ptr<exchange>, http_answer>;
  [[nodiscard]] begun begin_command(const http_request& request, const admitted& a,
                                    std::string_view body, client::port& node, client_end& client);
  [[nodiscard]] begun begin_stream(const http_request& request, const route& by, order wanted,
                                   client::port& node, client_end& client) const;
  [[nodiscard]] const std::string& description();

  const page_files files_;
  const std::string version_;
  const std::function<node_id()> leader_;
  idempotency_cache kept_;
  std::string description_;  // made when it is first asked for
};

}  // namespace blixard::api
