using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A participant that runs a step of the test when it prepares or commits.</summary>
internal sealed class HookedResource : ITransactionResource
{
    public string Name => "hooked";

    public string DatabaseId => "3/4";

    public Func<Task> OnPrepare { get; init; } = () => Task.CompletedTask;

    public Func<Task> OnCommit { get; init; } = () => Task.CompletedTask;

    public async Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken)
    {
        await OnPrepare();
        return null;
    }

    public Task CommitAsync(string branch, CancellationToken cancellationToken) => OnCommit();

    public Task RollbackAsync(string? branch, CancellationToken cancellationToken) => Task.CompletedTask;
}
