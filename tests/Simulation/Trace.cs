using System.Globalization;
using System.Runtime.CompilerServices;

namespace GrainKeeper.Simulation;

/// <summary>
/// The trace of a run, and its fingerprint. Text is formatted only if there is a listener. The fingerprint is always computed, so that
/// two runs of one seed can be compared.
/// </summary>
internal sealed class Trace(EventLoop loop, Action<string>? listener)
{
    /// <summary>Whether there is a listener.</summary>
    public bool On => listener is not null;

    /// <summary>A hash over all events so far.</summary>
    public ulong Fingerprint { get; private set; } = 14695981039346656037UL;

    /// <summary>Writes a line.</summary>
    /// <param name="who">The server or client, for example <c>s1</c>.</param>
    /// <param name="line">The event.</param>
    public void Write(string who, [InterpolatedStringHandlerArgument("")] ref TraceLine line)
    {
        if (listener is not null)
        {
            listener(string.Create(CultureInfo.InvariantCulture, $"{loop.Now / 1000.0,12:F3} {who,-4} {line.ToStringAndClear()}"));
        }
    }

    /// <summary>Adds a value to the fingerprint.</summary>
    public void Mix(long fact) => Fingerprint = (Fingerprint ^ (ulong)fact) * 1099511628211UL;
}
