using System.Diagnostics;

namespace GrainKeeper.Testing.Shared;

/// <summary>Waits for a condition, with a timeout that is sufficient on a busy machine.</summary>
public static class Eventually
{
    private const int Timeout = 60_000;

    /// <summary>Waits until a condition holds.</summary>
    /// <param name="condition">The condition.</param>
    /// <param name="otherwise">Describes the actual state for the message of a failure.</param>
    /// <param name="milliseconds">The timeout.</param>
    public static Task Is(Func<bool> condition, Func<string> otherwise, int milliseconds = Timeout) => Is(() => Task.FromResult(condition()), otherwise, milliseconds);

    /// <inheritdoc cref="Is(Func{bool}, Func{string}, int)"/>
    public static async Task Is(Func<Task<bool>> condition, Func<string> otherwise, int milliseconds = Timeout)
    {
        var watch = Stopwatch.StartNew();
        while (!await condition())
        {
            var waited = watch.ElapsedMilliseconds;
            if (waited >= milliseconds)
            {
                Assert.Fail($"not within {milliseconds} ms: {otherwise()}");
            }

            // Many conditions call servers, so a long wait checks less often.
            await Task.Delay((int)Math.Clamp(waited / 4, 5, 50));
        }
    }

    /// <summary>Waits until a condition holds.</summary>
    /// <param name="condition">The condition.</param>
    /// <param name="what">Its name in the message of a failure, such as <c>the end of the session</c>.</param>
    /// <param name="milliseconds">The timeout.</param>
    /// <param name="seen">Describes the last observed state for the message of a failure.</param>
    public static Task Is(Func<bool> condition, string what, int milliseconds = Timeout, Func<string>? seen = null) =>
        Is(() => Task.FromResult(condition()), what, milliseconds, seen);

    /// <inheritdoc cref="Is(Func{bool}, string, int, Func{string})"/>
    public static Task Is(Func<Task<bool>> condition, string what, int milliseconds = Timeout, Func<string>? seen = null) =>
        Is(condition, () => seen is null ? what : $"{what}{Environment.NewLine}{seen()}", milliseconds);
}
