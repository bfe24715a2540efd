namespace GrainKeeper.Grains.Limits;

/// <summary>
/// Admits clients' large requests in the order in which they arrive, so that they hardly delay the small requests of
/// other clients. One large request is always admitted. More are admitted at the same time as long as they delay each
/// other by at most <see cref="TargetDelay"/>. The limit on the admitted bytes is called the window. Thread-safe.
/// </summary>
internal sealed class LargeRequestLimiter
{
    /// <summary>Milliseconds by which admitted requests may delay each other, compared with the fastest reply.</summary>
    public const int TargetDelay = 5;

    /// <summary>
    /// The longest expected round trip in milliseconds, network and disks included. A request that takes longer is assumed to have waited for other requests.
    /// </summary>
    private const int MaxRoundTrip = 200;

    /// <summary>The fastest reply is remembered for this many milliseconds, and for at most twice as many.</summary>
    private const int FastestLifetime = 15_000;

    /// <summary>
    /// Milliseconds after which an unanswered request no longer blocks other requests. Its client may not be reading
    /// its replies, or the tree may have no leader.
    /// </summary>
    private const int AdmissionTimeout = 1_000;

    private const double MinWindow = 256 * 1024;
    private const double MaxWindow = 64 * 1024 * 1024;

    /// <summary>A fast reply enlarges the window by this part of the request's size.</summary>
    private const double Growth = 0.125;

    private readonly Lock _gate = new();
    private readonly LinkedList<Admission> _waiting = [];
    private readonly LinkedList<Admission> _admitted = [];
    private double _window = MinWindow; // Small, so that the first replies show how long a lone request takes.
    private long _admittedBytes;
    private long _fastest = MaxRoundTrip;
    private long _fastestBefore = MaxRoundTrip;
    private long _fastestSince = Environment.TickCount64;

    /// <summary>Bytes of admitted requests without a reply.</summary>
    public long AdmittedBytes
    {
        get
        {
            lock (_gate)
            {
                return _admittedBytes;
            }
        }
    }

    /// <summary>Queues a request. It is admitted at once if the window has space and no other request waits.</summary>
    public Admission RequestAdmission(long bytes)
    {
        var admission = new Admission(bytes);
        lock (_gate)
        {
            admission.Place = _waiting.AddLast(admission);
            Admit();
        }

        return admission;
    }

    /// <summary>Ends an admission when its request was answered or is no longer sent.</summary>
    /// <param name="admission">The admission.</param>
    /// <param name="took">Milliseconds until the reply; null without one.</param>
    public void End(Admission admission, long? took = null)
    {
        lock (_gate)
        {
            if (admission.HasEnded)
            {
                return;
            }

            admission.HasEnded = true;
            if (admission.Place is { } place && ReferenceEquals(place.List, _waiting))
            {
                _waiting.Remove(place);
            }
            else if (admission.Place is { } admitted)
            {
                _admitted.Remove(admitted);
                if (took is { } time)
                {
                    Adapt(admission.Bytes, time);
                }

                _admittedBytes -= admission.Bytes;
            }

            Admit();
        }
    }

    /// <summary>
    /// Removes requests that have been unanswered for too long from the window, and admits waiting requests instead. Clients call it regularly while they wait.
    /// </summary>
    /// <param name="timeout">The time in milliseconds after which an admitted request is removed.</param>
    public void ReleaseStalled(int timeout = AdmissionTimeout)
    {
        lock (_gate)
        {
            while (_admitted.First is { Value: var first } && Environment.TickCount64 - first.Since >= timeout)
            {
                _admitted.RemoveFirst();
                first.Place = null;
                _admittedBytes -= first.Bytes;
            }

            Admit();
        }
    }

    private void Adapt(long bytes, long took)
    {
        var wanted = GetFastest(took) + TargetDelay;
        if (took > wanted)
        {
            // Little's law gives the bytes that would have been answered in time. A single late reply may have another reason, so the window is at most halved.
            _window = Math.Min(_window, Math.Max(MinWindow, Math.Max(_window / 2, (double)_admittedBytes * wanted / took)));
        }
        else if (_waiting.Count > 0)
        {
            // The reply was fast and requests are waiting, so enlarge the window. With a slow network or slow disks,
            // many concurrent requests take no longer than one.
            _window = Math.Min(MaxWindow, _window + (bytes * Growth));
        }
    }

    private long GetFastest(long took)
    {
        var now = Environment.TickCount64;
        if (now - _fastestSince >= FastestLifetime)
        {
            (_fastestBefore, _fastest, _fastestSince) = (_fastest, MaxRoundTrip, now);
        }

        _fastest = Math.Min(_fastest, took);
        return Math.Min(_fastest, _fastestBefore);
    }

    private void Admit()
    {
        while (_waiting.First is { Value: var first } && (_admittedBytes == 0 || _admittedBytes + first.Bytes <= _window))
        {
            _waiting.RemoveFirst();
            first.Place = _admitted.AddLast(first);
            first.Since = Environment.TickCount64;
            _admittedBytes += first.Bytes;
            first.Complete();
        }
    }

    /// <summary>A request's place in the queue, and later among the admitted ones.</summary>
    /// <param name="bytes">The request's size.</param>
    public sealed class Admission(long bytes)
    {
        private readonly TaskCompletionSource _admitted = new(TaskCreationOptions.RunContinuationsAsynchronously);

        /// <summary>The request's size.</summary>
        public long Bytes => bytes;

        /// <summary>Completes when the request may be posted.</summary>
        public Task Admitted => _admitted.Task;

        /// <summary>When the request was admitted. The limiter's lock guards this property and the following ones.</summary>
        internal long Since { get; set; }

        internal LinkedListNode<Admission>? Place { get; set; }

        internal bool HasEnded { get; set; }

        internal void Complete() => _admitted.TrySetResult();
    }

    /// <summary>The large requests of one client: the next one, and posted ones without a reply. Thread-safe; one thread posts.</summary>
    /// <param name="limiter">Admits the requests of all clients.</param>
    public sealed class Client(LargeRequestLimiter limiter)
    {
        private readonly Lock _gate = new();
        private readonly List<(Admission Admission, long Since)> _posted = [];
        private Admission? _next;
        private volatile bool _hasPosted;
        private bool _ended;

        /// <summary>Completes when the waiting request may be posted; null if none waits.</summary>
        public Task? PendingAdmission => Volatile.Read(ref _next)?.Admitted is { IsCompleted: false } pending ? pending : null;

        /// <summary>Returns whether the frames may be posted now. If not, their admission stays queued (see <see cref="PendingAdmission"/>).</summary>
        public bool TryAdmit(IReadOnlyList<ReadOnlyMemory<byte>> frames, long bytes)
        {
            if (bytes <= ServerLimits.LargeRequest || !HasLarge(frames))
            {
                return true;
            }

            lock (_gate)
            {
                if (_ended)
                {
                    return false;
                }

                _next ??= limiter.RequestAdmission(bytes);
                if (!_next.Admitted.IsCompleted)
                {
                    limiter.ReleaseStalled();
                }

                return _next.Admitted.IsCompleted;
            }
        }

        /// <summary>The frames that <see cref="TryAdmit"/> has admitted are about to be posted.</summary>
        public void OnPosting()
        {
            if (_next is null)
            {
                return;
            }

            lock (_gate)
            {
                if (_next is { } admission)
                {
                    _posted.Add((admission, Environment.TickCount64));
                    _next = null;
                    _hasPosted = true;
                }
            }
        }

        /// <summary>The client received replies.</summary>
        public void Answered()
        {
            if (_hasPosted)
            {
                EndPosted(Environment.TickCount64);
            }
        }

        /// <summary>The connection ends.</summary>
        public void End()
        {
            lock (_gate)
            {
                _ended = true;
                if (_next is { } admission)
                {
                    limiter.End(admission);
                    _next = null;
                }
            }

            EndPosted(null);
        }

        private static bool HasLarge(IReadOnlyList<ReadOnlyMemory<byte>> frames)
        {
            for (var i = 0; i < frames.Count; i++)
            {
                if (frames[i].Length > ServerLimits.LargeRequest)
                {
                    return true;
                }
            }

            return false;
        }

        private void EndPosted(long? now)
        {
            lock (_gate)
            {
                foreach (var (admission, since) in _posted)
                {
                    limiter.End(admission, now - since);
                }

                _posted.Clear();
                _hasPosted = false;
            }
        }
    }
}
