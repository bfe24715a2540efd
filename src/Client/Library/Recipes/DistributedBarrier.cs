using GrainKeeper.Client.Sessions;

namespace GrainKeeper.Client.Recipes;

/// <summary>A barrier that is closed while its node exists.</summary>
/// <param name="client">The client.</param>
/// <param name="path">The barrier's node.</param>
public sealed class DistributedBarrier(GrainKeeperClient client, string path)
{
    private readonly string _path = Chroot.Node(path);

    /// <summary>Uses the session of an injected client.</summary>
    /// <inheritdoc cref="DistributedBarrier(GrainKeeperClient, string)"/>
    public DistributedBarrier(IGrainKeeperClient client, string path)
        : this(GrainKeeperClient.Of(client), path)
    {
    }

    /// <summary>Closes the barrier. Does nothing if it is closed already.</summary>
    public Task CloseAsync() => CloseAsync(CancellationToken.None);

    /// <inheritdoc cref="CloseAsync()"/>
    /// <param name="cancellationToken">Cancels the wait; the barrier may still be closed.</param>
    public Task CloseAsync(CancellationToken cancellationToken) =>
        RecipeCall.WriteAsync(client, "Barrier.Close", _path, call => call.EnsureAsync(_path), cancellationToken);

    /// <summary>Opens the barrier. Does nothing if it is open already.</summary>
    public Task OpenAsync() => OpenAsync(CancellationToken.None);

    /// <inheritdoc cref="OpenAsync()"/>
    /// <param name="cancellationToken">Cancels the wait; the barrier may still be opened.</param>
    public Task OpenAsync(CancellationToken cancellationToken) =>
        RecipeCall.WriteAsync(client, "Barrier.Open", _path, DeleteAsync, cancellationToken);

    /// <summary>Waits until the barrier is open.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    public Task WaitAsync(CancellationToken cancellationToken = default) =>
        RecipeCall.RunAsync(client, "Barrier.Wait", _path, call => call.WaitForDeletionAsync(_path), cancellationToken);

    private Task<bool> DeleteAsync(RecipeCall call) => call.RetryAsync(() => call.Delete(_path), isRepeatable: false);
}
