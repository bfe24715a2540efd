# make OUT=DIR builds the load generator and the floor.
OUT ?= .
CFLAGS ?= -O2 -g -Wall -Wextra
all: $(OUT)/loadgen $(OUT)/floor
$(OUT)/loadgen: loadgen.c zookeeper.c etcd.c tls.c loadgen.h common.h
	$(CC) $(CFLAGS) -o $@ $(filter %.c,$^) -pthread -lssl -lcrypto -lm
$(OUT)/floor: floor.c common.h
	$(CC) $(CFLAGS) -o $@ $<
