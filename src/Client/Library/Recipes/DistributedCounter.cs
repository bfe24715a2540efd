using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;

namespace GrainKeeper.Client.Recipes;

/// <summary>A number that clients share, stored as text in one node.</summary>
/// <param name="client">The client.</param>
/// <param name="path">The counter's node; created with 0 if it is missing.</param>
public sealed class DistributedCounter(GrainKeeperClient client, string path)
{
    private readonly string _path = Chroot.Node(path);

    /// <summary>Uses the session of an injected client.</summary>
    /// <inheritdoc cref="DistributedCounter(GrainKeeperClient, string)"/>
    public DistributedCounter(IGrainKeeperClient client, string path)
        : this(GrainKeeperClient.Of(client), path)
    {
    }

    /// <summary>Returns the number as the session's server has it; 0 if the node does not exist yet.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    public Task<long> GetAsync(CancellationToken cancellationToken = default) =>
        RecipeCall.RunAsync(client, "Counter.Get", _path, ReadAsync, cancellationToken);

    /// <summary>Adds to the number. Each call takes effect exactly once, regardless of concurrent clients.</summary>
    /// <param name="amount">The amount to add; may be negative.</param>
    /// <param name="cancellationToken">Cancels the wait; the amount may still be added.</param>
    /// <returns>The new number.</returns>
    /// <exception cref="OverflowException">The sum does not fit into 64 bits; the number is unchanged.</exception>
    /// <exception cref="GrainKeeperException">The session has ended. If <see cref="GrainKeeperException.IsOutcomeUnknown"/> is true, the amount may have been added.</exception>
    public Task<long> AddAsync(long amount = 1, CancellationToken cancellationToken = default) =>
        RecipeCall.WriteAsync(
            client, "Counter.Add", _path, call => CounterWriter.AddAsync(call, _path, amount), cancellationToken);

    private async Task<long> ReadAsync(RecipeCall call) =>
        await call.GetAsync(_path) is { } node and not { Data.IsEmpty: true, Stat.Version: 0 }
            ? CounterWriter.Parse(_path, node)
            : 0;
}
