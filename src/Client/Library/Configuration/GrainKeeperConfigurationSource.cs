using Microsoft.Extensions.Configuration;

namespace GrainKeeper.Client.Configuration;

/// <summary>
/// Configuration from the nodes below a path: the node <c>PATH/Logging/Level</c> provides the key <c>Logging:Level</c>, with the node's data as UTF-8 text. Nodes without data provide no key. The configuration is reloaded whenever a node changes.
/// </summary>
public sealed class GrainKeeperConfigurationSource : IConfigurationSource
{
    /// <summary>The client's options. The client starts a new session after the servers have ended the old one.</summary>
    public required GrainKeeperClientOptions Client { get; init; }

    /// <summary>The path of the root node.</summary>
    public required string Path { get; init; }

    /// <summary>
    /// Whether the node itself contains all keys, as <c>appsettings.json</c> does. Invalid JSON fails the start unless
    /// the source is optional. Later it is reported, and the last values stay in effect. Default false.
    /// </summary>
    public bool IsJson { get; init; }

    /// <summary>
    /// Whether the program may start without this configuration, which is then loaded as soon as it is available. The
    /// start gives each server <see cref="GrainKeeperClientOptions.AttemptTimeout"/> to answer, in overlapping
    /// attempts. It does not wait if every server refuses the connection. Default false: the start fails.
    /// </summary>
    public bool Optional { get; init; }

    /// <summary>The maximum number of nodes. With more nodes the start fails, and a reload is ignored. 1 to 1,000,000; default 10,000.</summary>
    public int MaxNodes { get; init; } = 10_000;

    /// <summary>How long to collect changes before a reload. 0 to 1 h; default 200 ms.</summary>
    public TimeSpan ReloadDelay { get; init; } = TimeSpan.FromMilliseconds(200);

    /// <inheritdoc/>
    public IConfigurationProvider Build(IConfigurationBuilder builder)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(MaxNodes, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(MaxNodes, 1_000_000);
        ArgumentOutOfRangeException.ThrowIfLessThan(ReloadDelay, TimeSpan.Zero);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(ReloadDelay, TimeSpan.FromHours(1));
        return new GrainKeeperConfigurationProvider(this, GrainKeeperClient.Start);
    }
}
