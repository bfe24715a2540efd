using System.Data.Common;
using System.Reflection;
using System.Runtime.CompilerServices;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Learns from EF Core's diagnostic events which context uses an enlisted transaction. The id of a pooled context
/// changes with each lease, which proves that its connection has another user. Thread-safe.
/// </summary>
/// <remarks>
/// If a pooled context is returned during a transaction, its next user can work at once if the context has called
/// UseTransaction. Otherwise opening its connection waits until the transaction ends, and fails after 2 s.
/// </remarks>
internal static class PooledContexts
{
    private const string Source = "Microsoft.EntityFrameworkCore";
    private const string TransactionUsed = Source + ".Database.Transaction.TransactionUsed";

    // Public types of EF Core, on which this package does not depend.
    private const string EventType = Source + ".Diagnostics.TransactionEventData, " + Source + ".Relational";
    private const string ContextType = Source + ".DbContext, " + Source;
    private static readonly ConditionalWeakTable<object, ReopeningRule> _rules = [];
    private static readonly EventRule _uses = new(name => name == TransactionUsed, NoteUse);

    /// <summary>Sets <see cref="ReopeningRule.HasNextUser"/> when a context begins to use a transaction.</summary>
    public static void Observe(DbTransaction transaction, ReopeningRule rule)
    {
        LibraryEvents.EntityFramework.Attach(_uses);
        _rules.AddOrUpdate(transaction, rule);
    }

    private static void NoteUse(string name, object? data)
    {
        if (Read(data, Type.GetType(EventType)?.GetProperty("Transaction")) is { } transaction
            && _rules.TryGetValue(transaction, out var rule)
            && Read(data, Type.GetType(EventType)?.GetProperty("Context")) is { } context
            && LeaseOf(context) is { } lease)
        {
            // Npgsql reuses its transaction objects, which must not keep the context alive.
            _rules.Remove(transaction);
            rule.HasNextUser = () => !lease.Equals(LeaseOf(context));
        }
    }

    private static object? LeaseOf(object context) =>
        Read(context, Type.GetType(ContextType)?.GetProperty("ContextId"));

    private static object? Read(object? owner, PropertyInfo? property) =>
        property?.DeclaringType?.IsInstanceOfType(owner) == true ? property.GetValue(owner) : null;
}
