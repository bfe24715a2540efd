namespace GrainKeeper.Client.Scheduling;

/// <summary>Cancels several tokens, so that all are marked before the first of their callbacks runs.</summary>
internal static class JointCancellation
{
    /// <summary>The maximum number of threads of the process that run callbacks. Further tokens use the pool.</summary>
    private const int MaxThreads = 64;

    private static int _threads;

    /// <summary>
    /// Returns when all tokens are marked. The callbacks of each token get their own thread, so that neither a busy
    /// thread pool nor a slow callback of another token delays the tokens that the program has linked to it.
    /// </summary>
    internal static void Cancel(IReadOnlyList<CancellationTokenSource> sources, Action<Exception> failed)
    {
        // The lock is reentrant, which matters if a source is cancelled already: its callback then runs at once.
        var gate = new Lock();
        lock (gate)
        {
            foreach (var source in sources)
            {
                if (!TryStart(source, gate, failed))
                {
                    _ = HoldBack(source, gate).CancelAsync().ContinueWith(
                        cancelling => failed(cancelling.Exception!),
                        CancellationToken.None,
                        TaskContinuationOptions.OnlyOnFaulted,
                        TaskScheduler.Default);
                }
            }

            foreach (var source in sources)
            {
                SpinWait.SpinUntil(() => source.IsCancellationRequested);
            }
        }
    }

    /// <summary>Makes the callbacks wait for the gate. A token runs its newest callback first.</summary>
    private static CancellationTokenSource HoldBack(CancellationTokenSource source, Lock gate)
    {
        source.Token.UnsafeRegister(_ => gate.EnterScope().Dispose(), null);
        return source;
    }

    private static bool TryStart(CancellationTokenSource source, Lock gate, Action<Exception> failed)
    {
        try
        {
            if (Interlocked.Increment(ref _threads) <= MaxThreads)
            {
                new Thread(Run) { IsBackground = true, Name = "GK Lost" }.UnsafeStart();
                return true;
            }
        }
        catch (Exception e) when (e is OutOfMemoryException or ThreadStartException)
        {
            // The process has reached its limit of threads.
        }

        Interlocked.Decrement(ref _threads);
        return false;

        void Run()
        {
            try
            {
                HoldBack(source, gate).Cancel();
            }
            catch (AggregateException e)
            {
                failed(e);
            }
            finally
            {
                Interlocked.Decrement(ref _threads);
            }
        }
    }
}
