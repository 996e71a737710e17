// Estimates the round-trip time to a peer from one sample per second.
//
// Samples are smoothed as in TCP (RFC 6298), with a weight of 1/8. The first sample is a poor
// starting value, because it comes from the handshake, when both processes may have just started
// and are busy. Such delays only make a sample too long, so the estimate starts as the minimum of
// the first few samples.
#pragma once

#include <algorithm>
#include <cstdint>

namespace blixard::net {

class round_trip {
 public:
  static constexpr std::uint32_t first_samples = 8;

  void note(std::uint64_t sample_ns) noexcept {
    const auto sample = std::max<std::uint64_t>(sample_ns, 1);
    if (samples_ == 0)
      estimate_ns_ = sample;
    else if (samples_ < first_samples)
      estimate_ns_ = std::min(estimate_ns_, sample);
    else
      estimate_ns_ = (estimate_ns_ * 7 + sample) / 8;
    samples_ = std::min(samples_ + 1, first_samples);
  }

  /// Returns the estimate, or 0 if there is no sample yet.
  [[nodiscard]] std::uint64_t ns() const noexcept { return estimate_ns_; }

 private:
  std::uint64_t estimate_ns_ = 0;
  std::uint32_t samples_ = 0;  // number of samples, capped at first_samples
};

}  // namespace blixard::net
