using GrainKeeper.Common.Jute;

namespace GrainKeeper.Endpoint.Tests;

/// <summary>The first frames of GrainKeeper's own clients.</summary>
internal static class Openings
{
    public static HandshakeRequest Of(int replyCacheSize, string? version = "0.10.0") =>
        new("endpoint", "root", "a test", replyCacheSize) { Name = new("a test", null, null, version) };
}
