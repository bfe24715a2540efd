using DotNetCore.CAP.Internal;
using DotNetCore.CAP.Persistence;
using DotNetCore.CAP.Processor;
using DotNetCore.CAP.Transport;
using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Samples.Messages;

/// <summary>Delays CAP's sending until the rows are visible. Outside of a transaction it changes nothing.</summary>
internal sealed class CapAdapter(Dispatcher inner) : IDispatcher
{
    public ValueTask EnqueueToPublish(MediumMessage message) =>
        TransactionWork.TryAfterCommit(_ => inner.EnqueueToPublish(message).AsTask())
            ? ValueTask.CompletedTask
            : inner.EnqueueToPublish(message);

    public Task EnqueueToScheduler(MediumMessage message, DateTime publishTime, object? transaction = null) =>
        TransactionWork.TryAfterCommit(_ => inner.EnqueueToScheduler(message, publishTime))
            ? Task.CompletedTask
            : inner.EnqueueToScheduler(message, publishTime, transaction);

    public ValueTask EnqueueToExecute(MediumMessage message, ConsumerExecutorDescriptor? descriptor = null) =>
        inner.EnqueueToExecute(message, descriptor);

    public ValueTask StartAsync(CancellationToken stoppingToken) => inner.StartAsync(stoppingToken);

    public void Dispose() => inner.Dispose();
}
