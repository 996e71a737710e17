// A byte_stream with mutual TLS 1.3.
//
//   connection ─ write ─► records of up to 16 KiB ─► encrypt ─► one send ─► socket
//              ◄─ read ── plain text ◄─ decrypt ◄──── recv ◄─────────────── socket
//
// OpenSSL reads and writes memory through a custom BIO, and this class makes the socket calls. The
// frames of one turn thus become a few full records and one send, and nothing blocks or calls back.
// At most `sealed_max_bytes` are encrypted ("sealed") ahead of the socket. A critical frame cannot
// overtake encrypted data, so this limit is far below the 256 KiB that the kernel buffers anyway.
//
// The handshake runs inside the first reads and writes. No application data is sent or delivered
// until the remote certificate has been verified: chain, validity period, purpose and identity.
// Only the dialling side may omit its certificate. `tls_outcome` then holds the remote identity or
// a readable error.
//
// Each direction ends separately, with close_notify followed by the end of the TCP stream. A stream
// that ends without close_notify is reported as io_status::cut, because an attacker could have
// truncated it.
//
// Memory: all streams of a thread share their scratch space. A stream holds only unsent output (at
// most sealed_max_bytes plus record overhead) and OpenSSL's state. That state is about 40 KiB
// during the handshake, up to 190 KiB if the remote side announces a large message, and less when
// idle.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "runtime/net/io/byte_stream.hpp"
#include "runtime/net/io/traffic.hpp"
#include "runtime/net/tls/tls_identity.hpp"

struct bio_st;
struct ssl_st;
struct ssl_ctx_st;

namespace blixard::net {

/// Why a TLS connection failed. Callers prefix the message with the remote side's name or address,
/// so the message refers to the remote side as "it".
struct tls_problem {
  tls_failure what = tls_failure::protocol;
  std::string message;  // for example "its certificate has expired"
  std::string hint;     // may be empty
};

/// The result of a handshake. Outlives the stream.
struct tls_outcome {
  // The remote identity, set when the handshake completes. On the accepting side it stays empty if
  // the client has no certificate; that client's hello must then contain a token.
  std::optional<certified> other;
  std::string key;                    // set with `other`; SHA-256 of the public key
  std::int64_t certificate_ends = 0;  // set with `other`; expiry in Unix seconds
  std::string authority;  // set with `other`; the issuing CA's fingerprint, as in token::authority
  std::optional<tls_problem> problem;  // why the handshake failed or, later, the stream broke
};

/// Scratch buffers shared by all streams of one thread.
struct tls_scratch {
  /// Allocates the buffers. Call before creating the first stream.
  void make();
  std::vector<std::byte> wire;    // bytes received from the socket
  std::vector<std::byte> plain;   // small regions gathered into one record
  std::vector<std::byte> sealed;  // encrypted output; empty between calls
};

struct tls_stream_options {
  bool dials = false;  // true on the dialling side, false on the accepting side
  // On the dialling side, the node that must answer; nullopt accepts any node. The accepting side
  // allows any certificate from the CA and validates the hello instead.
  std::optional<node_id> expected_node;
  // The reply that the accepting side sends, before closing, to a client that sends frames without
  // TLS. Must outlive the stream.
  std::string_view plain_answer;
  // The sending key is updated after this many records. RFC 8446, section 5.5, allows 2^24.5 for
  // AES-GCM.
  std::uint32_t records_per_key = 1U << 22;
  // Optional callback that configures the connection before the handshake.
  std::function<void(ssl_st*)> prepare;
};

class tls_stream final : public byte_stream {
 public:
  static constexpr std::size_t record_max_bytes = 16 * 1024;
  static constexpr std::size_t sealed_max_bytes = 4 * record_max_bytes;

  /// OpenSSL's reference count keeps `context` alive.
  tls_stream(unique_fd fd, const tls_stream_options& options, ssl_ctx_st* context,
             tls_scratch& scratch, std::shared_ptr<tls_outcome> outcome);
  ~tls_stream() override;
  tls_stream(const tls_stream&) = delete;
  tls_stream& operator=(const tls_stream&) = delete;

  io_result read(std::span<const iovec> into) noexcept override;
  io_result write(std::span<const iovec> from) noexcept override;
  std::size_t finish_writing() noexcept override;
  void move_to(tls_scratch& scratch) noexcept override { scratch_ = &scratch; }
  [[nodiscard]] int fd() const noexcept override { return fd_.get(); }

 private:
  struct memory_bio;  // the BIO callbacks for OpenSSL
  class cursor;

  [[nodiscard]] bool step_handshake();
  void check_identity();
  void decrypt_records(cursor& to);
  [[nodiscard]] bool seal(cursor& from);
  void count_key_update(int content_type, std::byte first) noexcept;
  void handle_ssl_error(int result);
  void report_verification_error(long code);
  void report_alert(int alert);
  void refuse(tls_failure what, std::string message, std::string hint = {});
  void refuse_plaintext();
  void read_final_alert();
  [[nodiscard]] bool send_sealed();
  [[nodiscard]] std::size_t held() const noexcept { return held_.size() - held_sent_; }
  [[nodiscard]] io_result result(io_status status, std::size_t bytes = 0) const noexcept;
  [[nodiscard]] io_result end_of_stream();

  unique_fd fd_;
  const tls_stream_options options_;
  tls_scratch* scratch_;
  const std::shared_ptr<tls_outcome> outcome_;
  ssl_st* ssl_;
  std::span<const std::byte> incoming_;  // received bytes that OpenSSL has not read yet
  std::vector<std::byte> held_;          // encrypted output that the socket has not accepted
  std::size_t held_sent_ = 0;
  std::uint32_t records_ = 0;      // records encrypted with the current key
  std::uint32_t key_updates_ = 0;  // key updates received since the last application data
  int error_ = 0;                  // errno of a failed send
  bool received_any_ = false;
  bool ready_ = false;   // the handshake and the identity check succeeded
  bool ending_ = false;  // finish_writing was called
};

}  // namespace blixard::net
