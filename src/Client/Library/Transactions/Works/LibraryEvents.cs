using System.Diagnostics;
using System.Runtime.CompilerServices;

namespace GrainKeeper.Client.Transactions;

/// <summary>A rule that observes the diagnostic events of a library, in the flow that causes them.</summary>
/// <param name="Wants">Whether it needs an event of this name now. Otherwise the library need not create that.</param>
/// <param name="Observe">Receives the name and the data of a wanted event. Its exception reaches the program.</param>
internal sealed record EventRule(Predicate<string> Wants, Action<string, object?> Observe);

/// <summary>The only listener to the diagnostic events of one library, while it has a rule. Thread-safe.</summary>
internal sealed class LibraryEvents(string source)
    : IObserver<DiagnosticListener>, IObserver<KeyValuePair<string, object?>>
{
    private readonly Lock _lock = new();

    // Weak, because each host has a source of its own.
    private readonly ConditionalWeakTable<DiagnosticListener, IDisposable> _subscriptions = [];
    private volatile EventRule[] _rules = [];
    private IDisposable? _discovery;

    public static LibraryEvents EntityFramework { get; } = new("Microsoft.EntityFrameworkCore");

    public static LibraryEvents HttpClient { get; } = new("HttpHandlerDiagnosticListener");

    public static LibraryEvents Hosting { get; } = new("Microsoft.Extensions.Hosting");

    /// <summary>Passes all further events to a rule. Does nothing if that is attached already.</summary>
    public void Attach(EventRule rule)
    {
        if (_rules.Contains(rule))
        {
            return;
        }

        lock (_lock)
        {
            // A caller that finds its rule relies on the subscription, so that comes first.
            _discovery ??= DiagnosticListener.AllListeners.Subscribe(this);
            _rules = [.. _rules.Union([rule])];
        }
    }

    /// <summary>Undoes <see cref="Attach"/>, which must not run for the same rule at the same time.</summary>
    public void Detach(EventRule rule)
    {
        lock (_lock)
        {
            _rules = [.. _rules.Except([rule])];
            if (_rules is [])
            {
                _discovery?.Dispose();
                _discovery = null;
                foreach (var (_, subscription) in _subscriptions)
                {
                    subscription.Dispose();
                }
            }
        }
    }

    public void OnNext(DiagnosticListener value)
    {
        if (value.Name == source)
        {
            _subscriptions.AddOrUpdate(value, value.Subscribe(this, IsWanted));
        }
    }

    public void OnNext(KeyValuePair<string, object?> value)
    {
        // The events of other rules and subscribers arrive here too.
        foreach (var rule in _rules)
        {
            if (rule.Wants(value.Key))
            {
                rule.Observe(value.Key, value.Value);
            }
        }
    }

    public void OnCompleted()
    {
    }

    public void OnError(Exception error)
    {
    }

    private bool IsWanted(string name)
    {
        foreach (var rule in _rules)
        {
            if (rule.Wants(name))
            {
                return true;
            }
        }

        return false;
    }
}
