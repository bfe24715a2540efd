using System.Data.Common;
using System.Diagnostics;
using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Learns from EF Core's diagnostic events which context uses an enlisted transaction. The id of a pooled context
/// changes with each lease, which proves that its connection has another user. Thread-safe.
/// </summary>
internal sealed class PooledContexts : IObserver<DiagnosticListener>, IObserver<KeyValuePair<string, object?>>
{
    private const string Source = "Microsoft.EntityFrameworkCore";
    private const string TransactionUsed = Source + ".Database.Transaction.TransactionUsed";
    private static readonly ConditionalWeakTable<object, ReopeningRule> _rules = [];
    private static readonly Lazy<IDisposable> _subscription =
        new(() => DiagnosticListener.AllListeners.Subscribe(new PooledContexts()));

    /// <summary>Sets <see cref="ReopeningRule.HasNextUser"/> when a context begins to use a transaction.</summary>
    public static void Observe(DbTransaction transaction, ReopeningRule rule)
    {
        _ = _subscription.Value;
        _rules.AddOrUpdate(transaction, rule);
    }

    public void OnNext(DiagnosticListener value)
    {
        if (value.Name == Source)
        {
            value.Subscribe(this, name => name == TransactionUsed);
        }
    }

    public void OnNext(KeyValuePair<string, object?> value)
    {
        if (value.Key == TransactionUsed
            && Read(value.Value, "Transaction") is { } transaction
            && _rules.TryGetValue(transaction, out var rule)
            && Read(value.Value, "Context") is { } context
            && Read(context, "ContextId") is { } lease)
        {
            // Npgsql reuses its transaction objects, which must not keep the context alive.
            _rules.Remove(transaction);
            rule.HasNextUser = () => !lease.Equals(Read(context, "ContextId"));
        }
    }

    public void OnCompleted()
    {
    }

    public void OnError(Exception error)
    {
    }

    // Reads a public property, because this package does not depend on EF Core.
    [UnconditionalSuppressMessage("Trimming", "IL2075", Justification = "Without the property, the next user waits.")]
    private static object? Read(object? owner, string name) =>
        owner?.GetType().GetProperties().LastOrDefault(p => p.Name == name)?.GetValue(owner);
}
